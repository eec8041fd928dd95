# Converts the output of --help to one line per item, with three tab-separated fields:
#
#   SECTION  TERM  TEXT
#
# SECTION is "Description", "Usage", or a heading such as "Options". TERM is a flag, an argument or
# a subcommand, followed by its type and default. CLI11 starts the text in column 31, on the next
# line if the term is too long.

function trim(value) {
  gsub(/^ +| +$/, "", value)
  return value
}

function flush() {
  if (term != "" || text != "") print section "\t" term "\t" text
  term = text = ""
}

BEGIN { section = "Description" }

/^Usage: / { flush(); section = "Usage"; text = substr($0, 8); next }
/^[A-Z][^.]*:$/ { flush(); section = substr($0, 1, length($0) - 1); next }
/^$/ { flush(); section = "Description"; next }

/^  [^ ]/ && section != "Description" {
  flush()
  # A long term can also have a space in column 30. CLI11's annotations follow in that case.
  rest = substr($0, 31)
  is_annotation = rest ~ /^((TEXT|U?INT|FLOAT|REQUIRED|Needs:|Excludes:)|[-({.]|[a-z_]+( --|$))/
  if (substr($0, 30, 1) == " " && !is_annotation) {
    term = trim(substr($0, 1, 30))
    text = rest
  } else {
    term = trim($0)
  }
  next
}

{
  # A new line that starts with a capital letter after unpunctuated text starts a new sentence.
  separator = text == "" ? "" : text ~ /[a-z]$/ && $0 ~ /^ *[A-Z][a-z]/ ? ". " : " "
  text = text separator trim($0)
}

END { flush() }
