// A Prettier plugin that prints Markdown tables without padding. Prettier pads every cell to the
// width of its column, so editing the longest cell would otherwise change every row of the table.

// Prettier is not installed in this project, so load its Markdown support from the running program.
const program = require("node:fs").realpathSync(process.argv[1]);
const fromPrettier = require("node:module").createRequire(program);
const { hardline, join } = fromPrettier("prettier/doc").builders;
const { parsers, printers } = fromPrettier("prettier/plugins/markdown");

const DELIMITERS = { left: ":--", center: ":-:", right: "--:" };
const row = (cells) => ["|", ...cells.map((cell) => [" ", cell, " |"])];

function print(path, options, printChild) {
  if (path.node.type !== "table") return printers.mdast.print(path, options, printChild);
  const [header, ...body] = path.map(() => row(path.map(printChild, "children")), "children");
  const delimiters = row(path.node.align.map((alignment) => DELIMITERS[alignment] ?? "---"));
  return join(hardline, [header, delimiters, ...body]);
}

module.exports = { parsers, printers: { mdast: { ...printers.mdast, print } } };
