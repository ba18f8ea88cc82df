"""Makes the documentation site from the guide and the public headers.

    make_site.py SOURCE_TREE OUTPUT_DIRECTORY VERSION STYLESHEET

The pages and headers are written to be read as they are, without Doxygen's commands. This script copies them with those commands
added, runs Doxygen, and indexes the text for search.js. It fails on a public name without a comment, and on a dead link in the site
or in any Markdown file of the source tree.
"""

import html
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys

HERE = pathlib.Path(__file__).resolve().parent
FENCED = re.compile(r"(^ *```.*?^ *```$)", re.M | re.S)
LINK = re.compile(r"(!?)\[([^\]]*)\]\(([^)\s]+)\)")
HEADING = re.compile(r"^(#+) (.*)$", re.M)


def outside_code(text, change):
    """Applies `change` to the parts of a page that are not fenced blocks."""
    return "".join(part if i % 2 else change(part) for i, part in enumerate(FENCED.split(text)))


def anchor_of(heading):
    """The anchor that git hosts give a heading."""
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")


def links_of(page):
    """The local links of a page, as (text of the link's target, file, anchor)."""
    for _, _, target in LINK.findall(FENCED.sub("", page.read_text())):
        if "://" not in target:
            path, _, anchor = target.partition("#")
            yield target, (page.parent / path).resolve() if path else page, anchor


def dead_links_in_sources(root):
    pages = [*root.glob("*.md"), *(page for directory in (".github", "cmake", "examples", "lib", "tests") for page in (root / directory).rglob("*.md"))]
    for page in pages:
        for target, file, anchor in links_of(page):
            if not file.exists():
                yield f"{page}: the link to {target} is dead"
            elif anchor and anchor not in (anchor_of(title) for _, title in HEADING.findall(FENCED.sub("", file.read_text()))):
                yield f"{page}: the link to {target} names no heading"


def headers_of(root):
    return sorted(header for header in (root / "include/lifering").rglob("*.hpp")
                  if not header.read_text().startswith("// Internal, and not installed."))


def page_of_header(root, header):
    """The file that Doxygen makes of a header. Its name includes the subdirectory only if two headers have one name."""
    is_unique = sum(other.name == header.name for other in headers_of(root)) == 1
    name = header.stem if is_unique or header.parent.name == "lifering" else f"{header.parent.name}/{header.stem}"
    return name.replace("_", "__").replace("/", "_2") + "_8hpp.html"


class Pages:
    """Prepares the guide, in the order in which its index names the pages, and the examples that it links to."""

    def __init__(self, root, directory):
        self.root, self.directory = root, directory
        index = root / "examples/guide/README.md"
        listed = [file for _, file, _ in links_of(index) if file.suffix == ".md"]
        self.pages = list(dict.fromkeys([index, *listed, *sorted(index.parent.glob("*.md"))]))
        self.ids = {page: self.id_of(page) for page in self.pages} | {index: "index"}
        self.sources = {}

    def id_of(self, file):
        return re.sub(r"\W", "-", str(file.relative_to(self.root)).removeprefix("examples/").removesuffix(".md")).lower()

    def link(self, page, match):
        image, text, target = match.groups()
        if "://" in target:
            return match[0]
        path, _, anchor = target.partition("#")
        file = (page.parent / path).resolve() if path else page
        if image:
            shutil.copy(file, self.directory / "images")
            return f"![]({file.name})"
        if file in self.ids:
            return f'<a href="{self.ids[file]}.html{"#" + self.ids[file] + "_" + anchor if anchor else ""}">{text}</a>'
        if file in headers_of(self.root):
            return f'<a href="{page_of_header(self.root, file)}">{text}</a>'
        if file.is_dir() or file.suffix == ".md":
            return f"{text} (`{file.relative_to(self.root)}` in the source)"
        self.sources[file] = self.id_of(file)
        return f'<a href="{self.sources[file]}.html">{text}</a>'

    def heading(self, page, match):
        level, title = match.groups()
        label = self.ids[page] if level == "#" else f"{self.ids[page]}_{anchor_of(title)}"
        if label == "index":  # Doxygen names the main page itself.
            return match[0]
        return f"{level[1:] or level} {title.replace('`', '')} {{#{label}}}"

    def prose(self, page, text):
        text = re.sub(r"^<!--.*-->\n", "", text, flags=re.M)
        text = re.sub(r"\*\*(.+?)\*\*", r"<b>\1</b>", text, flags=re.S)  # Doxygen misses ** next to punctuation.
        text = re.sub(r"`(\w+-[\w-]+)::(\w+)`", r"<tt>\1\\::\2</tt>", text)  # It takes c-ares::cares for a link to ::cares.
        text = HEADING.sub(lambda match: self.heading(page, match), text)
        return LINK.sub(lambda match: self.link(page, match), text)

    def write(self):
        for number, page in enumerate(self.pages):
            text = outside_code(page.read_text(), lambda part: self.prose(page, part))
            text = re.sub(r"^```(?!cpp$)(\S+)$", "```{.unparsed}", text, flags=re.M)
            (self.directory / f"pages/{number:02}-{self.ids[page]}.md").write_text(text)
        listing = "".join(f"- @subpage {name}\n" for name in sorted(self.sources.values()))
        (self.directory / "pages/98-sources.md").write_text("# Source files {#sources}\n\nThe guide refers to these files.\n\n" + listing)
        for file, name in self.sources.items():
            language = "cpp" if file.suffix in (".cpp", ".hpp") else "{.unparsed}"
            text = f"# {file.relative_to(self.root)} {{#{name}}}\n\n```{language}\n{file.read_text()}```\n"
            (self.directory / f"pages/99-{name}.md").write_text(text)


def escaped(comment):
    """Keeps Doxygen from taking the plain text of a comment for commands or HTML."""
    parts = re.split(r"(`[^`]*`)", re.sub(r"`(::[^`]*)`", r"\1", comment))
    for i in range(0, len(parts), 2):
        parts[i] = re.sub(r"[\\@<>#%&]|(?<![\w>])::", r"\\\g<0>", parts[i]).replace('"', "&quot;")
        parts[i] = re.sub(r"\\<lifering/(\w+\.hpp)\\>", r"\1", parts[i])
    return "".join(parts)


def doxygen_comment(lines):
    """Converts the lines of a comment, without their slashes. Lines that are indented by four after an empty one are code."""
    converted = []
    for paragraph in "\n".join(lines).split("\n\n"):
        if paragraph.startswith("    "):
            converted.append("@code\n" + re.sub(r"^    ", "", paragraph, flags=re.M) + "\n@endcode")
        else:
            converted.append(escaped(paragraph))
    text = "\n\n".join(converted).replace("\n@endcode\n\n@code\n", "\n\n")
    return "".join(f"/// {line}\n" for line in text.split("\n"))


def declarations_of(lines):
    """Splits lines of code into whole declarations. Stops at a line that opens a type or ends the enclosing one."""
    declaration, depth = "", 0
    for line in lines:
        code = line.split("//")[0].rstrip()
        if not declaration and re.match(r"\s*(//|$|}|#|(public|protected|private):)", line):
            return
        if re.match(r"\s*(class|struct|enum|(inline )?namespace) [^;]*$", code):
            return
        declaration += line
        depth += code.count("{") + code.count("(") - code.count("}") - code.count(")")
        if depth < 0:  # These were enumerators.
            return
        if depth == 0 and code.endswith((";", "}")):
            yield declaration
            declaration = ""


def standard_comment(declaration):
    """The comment of a declaration that means the same in every class, or None."""
    for pattern, comment in [(r"operator==", "Compares all fields."),
                             (r"operator<=>", "Orders by the fields, in the order of their declaration."),
                             (r"\bto_string\(", "The value as text, for people and logs. `std::cout << value` prints the same."),
                             (r"\((\w+)&& other\) noexcept", "Takes over from `other`, which may then only be destroyed or assigned to."),
                             (r"\bnames_of\(", "How the values of the enumeration are written as text.")]:
        if re.search(pattern, declaration):
            return [comment]
    return None


def public_part(code):
    """Leaves out what users can't name, and what Doxygen 1.9.4 can't parse."""
    code = re.sub(r"^#(define|if|el|endif|undef).*\n", "", code, flags=re.M)
    code = re.sub(r"^( *) (private|protected):\n.*?^(?=\1};|\1 public:)", "", code, flags=re.M | re.S)
    code = re.sub(r"^/// @cond\n.*?^/// @endcond\n", "", code, flags=re.M | re.S)
    code = re.sub(r"^template <>\nstruct std::.*\n", "", code, flags=re.M)
    return re.sub(r"\b(\w+) : \1<void> {", r"\1 {", code)  # A template that derives from its own specialization.


def doxygen_header(name, text):
    """Makes the leading comment the file's documentation, and repeats a comment for the adjacent declarations that share it."""
    overview, _, body = text.partition("#pragma once\n")
    out = f"/// @file {name}\n" + doxygen_comment([line[3:] for line in overview.splitlines()])
    lines, i = public_part(body).splitlines(keepends=True), 0
    while i < len(lines):
        comment = []
        while re.match(r"\s*///(?!<)", lines[i]):
            comment.append(lines[i].strip()[4:])
            i += 1
        declarations = list(declarations_of(lines[i:]))
        if not declarations:
            out += (doxygen_comment(comment) if comment else "") + lines[i]
            i += 1
        for number, declaration in enumerate(declarations):
            i += declaration.count("\n")
            own = comment if comment and (number == 0 or "///<" not in declaration) else None
            if "Internal." in " ".join(own or [declaration]) or "static_assert(" in declaration.lstrip()[:14]:
                continue
            if own is None and "///<" not in declaration:
                own = standard_comment(declaration)
            out += (doxygen_comment(own) if own else "") + declaration
    return re.sub(r"(?<=///<).*", lambda match: escaped(match[0]), out)


def text_of(markup):
    markup = re.sub(r"</?(a|b|code|em|span)\b[^>]*>", "", markup)
    return " ".join(html.unescape(re.sub(r"<[^>]*>", " ", markup)).split())


def sections_of(page):
    """The parts of a finished page that a search can lead to, as [url, title, text]."""
    markup = page.read_text()
    title = re.search(r'<div class="title">(.*?)</div>', markup, re.S)
    if not title or 'class="textblock"' not in markup and 'class="memdoc"' not in markup:
        return
    title = re.sub(r" (Class|Struct|File|Namespace)( Template)? Reference.*", "", text_of(title[1]))
    overview = re.search(r'<div class="textblock">(.*?)(<h2 class="groupheader">|<table class="memberdecls">|<!-- contents -->)', markup, re.S)
    parts = re.split(r'<h\d><a class="anchor" id="([^"]+)"></a>(.*?)</h\d>', overview[1] if overview else "", flags=re.S)
    yield [page.name, title, text_of(parts[0])]
    for anchor, heading, text in zip(parts[1::3], parts[2::3], parts[3::3]):
        yield [f"{page.name}#{anchor}", f"{title} › {text_of(heading)}", text_of(text)]
    seen = set()  # Overloads that share a comment are one result.
    for anchor, name, text in re.findall(r'<h2 class="memtitle">.*?href="#(\w+)".*?</span>([^<(]*).*?<div class="memdoc">(.*?)\n</div>\n</div>', markup, re.S):
        if (entry := (text_of(name), text_of(text))) not in seen:
            seen.add(entry)
            yield [f"{page.name}#{anchor}", f"{title}::{text_of(name)}", text_of(text)]


def dead_links_in_site(site):
    pages = {page.name: page.read_text() for page in site.glob("*.html")}
    anchors = {name: set(re.findall(r'(?:id|name)="([^"]+)"', markup)) for name, markup in pages.items()}
    for name, markup in pages.items():
        for target in set(re.findall(r'(?:href|src|data)="([^":]+)"', markup)):
            path, _, anchor = target.partition("#")
            if not (site / (path or name)).exists() or anchor and anchor not in anchors[path or name]:
                yield f"{name}: the link to {target} is dead"


def make_site(root, output, version, stylesheet):
    """Returns the problems that it has found."""
    if problems := list(dead_links_in_sources(root)):
        return problems
    prepared, site = output / "prepared", output / "html"
    for directory in (prepared, site):
        shutil.rmtree(directory, ignore_errors=True)
    shutil.copytree(HERE, prepared)
    for directory in ("pages", "images", "lifering"):
        (prepared / directory).mkdir()
    pages = Pages(root, prepared)
    pages.write()
    for header in headers_of(root):
        name = header.relative_to(root / "include")
        (prepared / name).parent.mkdir(exist_ok=True)
        (prepared / name).write_text(doxygen_header(name, header.read_text()))

    environment = os.environ | {"LIFERING_VERSION": version, "LIFERING_STYLESHEET": stylesheet}
    doxygen = subprocess.run(["doxygen"], cwd=prepared, env=environment, stderr=subprocess.PIPE, text=True)
    searched = [page for page in sorted(site.glob("*.html")) if page.stem not in pages.sources.values()]
    (site / "search_index.js").write_text(f"const siteSections = {json.dumps([s for page in searched for s in sections_of(page)])};\n")
    return ([doxygen.stderr or "Doxygen failed"] if doxygen.returncode != 0 else []) + list(dead_links_in_site(site))


if __name__ == "__main__":
    if len(sys.argv) != 5:
        sys.exit(__doc__)
    source_tree, output_directory = (pathlib.Path(argument).resolve() for argument in sys.argv[1:3])
    if found := make_site(source_tree, output_directory, *sys.argv[3:]):
        sys.exit("\n".join(found))
    print(f"The documentation is in {output_directory / 'html/index.html'}")
