# Converts the output of --help to one line per item, with three tab-separated fields:
#
#   SECTION  TERM  TEXT
#
# SECTION is "Description", "Usage", "Commands", or a heading such as "Flags". TERM is a flag with
# its type, an argument or a subcommand. The text follows after two spaces or on the next lines. In
# the section "Examples", each line is an item without a term.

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
/^Run '.*--help'/ { next }
/^[A-Z].* commands:$/ { flush(); section = "Commands"; next }
/^[A-Z][^.]*:$/ { flush(); section = substr($0, 1, length($0) - 1); next }
section == "Examples" && /^(  |$)/ { text = substr($0, 3); flush(); next }
section == "Examples" { section = "Description" }
/^$/ { flush(); section = "Description"; next }

/^  [^ ]/ && section != "Description" {
  flush()
  term = trim($0)
  if (match(term, /  +/)) {
    text = substr(term, RSTART + RLENGTH)
    term = substr(term, 1, RSTART - 1)
  }
  next
}

{ text = text (text == "" ? "" : " ") trim($0) }

END { flush() }
