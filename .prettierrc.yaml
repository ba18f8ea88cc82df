# The format of the Markdown files. To apply it, run: bash tests/guide/format_markdown.sh
printWidth: 100
proseWrap: always
embeddedLanguageFormatting: "off" # Code blocks must match the files that they are copied from.
plugins: [./tests/guide/compact_tables.cjs]
