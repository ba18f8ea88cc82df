"""Shows that the checks of the pages can fail."""

import pathlib
import tempfile
import unittest

import pages


class PageChecks(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.root = pathlib.Path(directory.name)
        (self.root / "x.cpp").write_text("int a;\n  int b;\nint c;\n")

    def show(self, comment, text, language="cpp"):
        (self.root / "README.md").write_text(f"{comment}\n\n```{language}\n{text}```\n")

    def test_the_page_check_accepts_code_blocks_that_match_their_source_file(self):
        for comment, text in [("<!-- file: x.cpp -->", "int a;\n  int b;\nint c;\n"),
                              ("<!-- excerpt: x.cpp -->", "int b;\nint c;\n"),
                              ("<!-- excerpt: x.cpp -->", "int a;\n// ...\nint c;\n")]:
            self.show(comment, text)
            self.assertEqual(pages.check(self.root), [])

    def test_the_page_check_rejects_code_blocks_that_are_outdated_or_have_no_source_file(self):
        for comment, text in [("<!-- file: x.cpp -->", "int a;\n"),
                              ("<!-- file: gone.cpp -->", "int a;\n"),
                              ("<!-- excerpt: x.cpp -->", "int a;\nint c;\n"),
                              ("<!-- excerpt: x.cpp -->", "int c;\n// ...\nint a;\n"),
                              ("<!-- except: x.cpp -->", "int a;\n"),
                              ("Code from nowhere:", "int a;\n")]:
            self.show(comment, text)
            self.assertEqual(len(pages.check(self.root)), 1, (comment, text))

    def test_index_must_list_each_page_under_its_title(self):
        self.show("", "", "text")
        guide = self.root / "examples/guide"
        guide.mkdir(parents=True)
        (guide / "cache.md").write_text("# Distributed cache\n")
        for entry, problems in ("- [Distributed cache](cache.md): Values.", 0), ("- [Use the cache](cache.md): Values.", 1), ("", 1):
            (guide / "README.md").write_text(f"# Guide\n\n{entry}\n")
            self.assertEqual(len(pages.check(self.root)), problems, entry)

    def test_update_refreshes_an_outdated_code_block_and_keeps_the_rest_of_the_page(self):
        self.show("<!-- file: x.cpp -->", "int a;\n")
        self.assertEqual(pages.update(self.root, []), [])
        self.assertEqual((self.root / "README.md").read_text(),
                         "<!-- file: x.cpp -->\n\n```cpp\nint a;\n  int b;\nint c;\n```\n")

    def test_output_block_must_match_the_programs_output(self):
        echo = pathlib.Path("/bin/echo")
        self.show("<!-- output: echo hello -->", "hello\n", "text")
        self.assertEqual(pages.run(self.root, echo), [])
        self.show("<!-- output: echo hello -->", "goodbye\n", "text")
        self.assertEqual(len(pages.run(self.root, echo)), 1)
        self.show("<!-- output: another_program -->", "hello\n", "text")
        self.assertEqual(len(pages.run(self.root, echo)), 1)


if __name__ == "__main__":
    unittest.main()
