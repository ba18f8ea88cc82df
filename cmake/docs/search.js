// Searches the whole text of the site, in the browser. make_site.py writes `siteSections`, a list of [url, title, text].
"use strict";

const ignoredWords = new Set(
  "a an and are can do does for how i if in is it me my of on or the to we what when where which why with".split(" "));

// Reduces the forms of a word, such as "rotates" and "rotating", to one.
function stem(word) {
  return word.length > 3 ? word.replace(/(ing|ion|(?<!e)ed|es|e|s)$/, "") : word;
}

function wordsOf(text) {
  return (text.toLowerCase().match(/[a-z0-9]+/g) ?? []).filter((word) => !ignoredWords.has(word)).map(stem);
}

let indexed;

// Returns the best sections for a query, ranked by BM25. A word in a title counts as several in the text, and a
// section whose name is the query counts double.
function searchSite(query) {
  indexed ??= siteSections.map(([url, title, text]) => ({url, title, text, titleWords: wordsOf(title), words: wordsOf(text)}));
  const scores = indexed.map(() => 0);
  for (const wanted of new Set(wordsOf(query))) {
    const count = (words) => words.filter((word) => word === wanted).length;
    const counts = indexed.map((section) =>
      count(section.words) / (0.5 + section.words.length / 200) + 8 * count(section.titleWords) / (2 + section.titleWords.length / 4));
    const rarity = Math.log(1 + indexed.length / (1 + counts.filter(Boolean).length));
    counts.forEach((found, i) => { scores[i] += rarity * found / (found + 1.2); });
  }
  const exact = query.trim().replace(/\(\)$/, "").toLowerCase();
  const isNamed = ({title}) => ["::", "› "].some((before) => title.toLowerCase().endsWith(before + exact));
  return indexed.map((section, i) => ({section, score: scores[i] * (isNamed(section) ? 2 : 1)}))
    .filter(({score}) => score > 0).sort((a, b) => b.score - a.score).slice(0, 12).map(({section}) => section);
}

// The sentence of a section that has the most words of the query.
function excerptOf(section, query) {
  const wanted = wordsOf(query);
  const matches = (sentence) => wanted.filter((word) => wordsOf(sentence).includes(word)).length;
  return section.text.split(/(?<=\.) /).reduce((best, next) => (matches(next) > matches(best) ? next : best)).slice(0, 240);
}

function element(tag, properties, ...children) {
  const made = Object.assign(document.createElement(tag), properties);
  made.append(...children);
  return made;
}

const results = element("div", {id: "site-results"});
const field = element("input", {id: "site-search", type: "search", placeholder: "Search the guide and the reference"});
field.oninput = field.onfocus = () => {
  const links = searchSite(field.value).map((section) =>
    element("a", {href: section.url}, section.title, element("small", {}, excerptOf(section, field.value))));
  results.replaceChildren(...(links.length || !field.value ? links : [element("div", {}, "Nothing found.")]));
};
field.onkeydown = (event) => { if (event.key === "Enter") results.querySelector("a")?.click(); };
document.addEventListener("click", (event) => { if (event.target !== field) results.replaceChildren(); });
document.body.append(field, results);
