"""Parses a page of the operator's guide into steps. See docs/internals/testing.md."""
import dataclasses
import itertools
import pathlib
import re
import textwrap

GUIDE_TESTS = pathlib.Path(__file__).resolve().parent
REPOSITORY = GUIDE_TESTS.parent.parent

# The machine that runs commands whose prompt is a plain "$".
WORKSTATION = "admin"

_ELEMENT = re.compile(
    r"^ *<!-- guide: (?P<directive>[^\n]*?) *(?:\n(?P<hidden>.*?))?-->"
    r"|^(?P<indent> *)```(?P<language>\w*)\n(?P<body>.*?)^(?P=indent)```",
    re.MULTILINE | re.DOTALL)
_PROMPT = re.compile(r"(?:\$|(?P<hosts>[a-z][a-z0-9,]*)#) (?P<command>.*)")
_NUMBER = re.compile(r"\b(?:[0-9a-f]{8}(?:-[0-9a-f]+){4}|[0-9a-f]{7,})\b|\b\d+(?:\.\d+)*")
_OPTIONS = {"retry", "fails", "varies"}
_DATA_LANGUAGES = {"text", "json", "jsonc", "yaml", "ini"}


class PageError(Exception):
    """A page is malformed, or one of its commands did not behave as shown."""


@dataclasses.dataclass
class Step:
    """A shell command and its expected output."""

    location: str  # FILE:LINE
    hosts: list[str]
    command: str
    options: set[str] = dataclasses.field(default_factory=set)
    expected: list[str] = dataclasses.field(default_factory=list)

    def accepts(self, status, output):
        """Returns whether an exit status and an output agree with the page."""
        if (status != 0) != ("fails" in self.options):
            return False
        pattern = ""
        for line in self._normalize(self.expected):
            if line == "...":
                pattern += r"(?:.*\n)*"
            else:
                pattern += ".*".join(re.escape(part.strip()) for part in line.split("...")) + "\n"
        actual = "".join(line + "\n" for line in self._normalize(output.splitlines()))
        return re.fullmatch(pattern, actual) is not None

    def _normalize(self, lines):
        """Drops blank lines, and the padding that depends on the width of table columns."""
        for line in lines:
            line = re.sub(r"-{3,}", "---", " ".join(line.split()))
            if line:
                yield _NUMBER.sub("0", line) if "varies" in self.options else line


def _parse_session(text, path, first_line, options):
    steps = []
    for number, line in enumerate(textwrap.dedent(text).splitlines(), first_line):
        last = steps[-1] if steps else None
        if last and not last.expected and re.match(r">( |$)", line):
            last.command += "\n" + line[2:]
        elif last and last.command.endswith("\\"):
            last.command += "\n" + line
        elif prompt := _PROMPT.fullmatch(line):
            hosts = (prompt["hosts"] or WORKSTATION).split(",")
            steps.append(Step(f"{path}:{number}", hosts, prompt["command"], options - {"fails"}))
        elif not last:
            raise PageError(f"{path}:{number}: expected a prompt such as '$ ' or 'node1# '")
        else:
            last.expected.append(line)
    if steps:
        steps[-1].options = options
    return steps


def _parse_block(block, directive, path, line):
    name, *arguments = directive or [""]
    if name == "tested-by":
        if len(arguments) != 1 or not (REPOSITORY / arguments[0]).is_file():
            raise PageError(f"{path}:{line}: tested-by needs the path of a file in the repository")
        return []
    if name == "untested" and arguments:
        print(f"{path}:{line}: not tested: {' '.join(arguments)}")
        return []
    if name == "file" and len(arguments) == 1:
        hosts, _, target = arguments[0].rpartition(":")
        command = f"cat > {target} <<'END_OF_FILE'\n{textwrap.dedent(block['body'])}END_OF_FILE"
        return [Step(f"{path}:{line}", (hosts or WORKSTATION).split(","), command)]
    if block["language"] == "console" and _OPTIONS.issuperset(directive):
        return _parse_session(block["body"], path, line + 1, set(directive))
    if directive:
        raise PageError(f"{path}:{line}: invalid directive '{' '.join(directive)}'")
    if block["language"] not in _DATA_LANGUAGES:
        raise PageError(f"{path}:{line}: label this block 'console' or one of "
                        f"{sorted(_DATA_LANGUAGES)}, or name its test with 'tested-by'")
    return []


def commands_tested_elsewhere(path: pathlib.Path) -> list[str]:
    """Returns the commands in the page's console blocks that have the directive `tested-by`."""
    elements = _ELEMENT.finditer(path.read_text(encoding="utf-8"))
    return [step.command for comment, block in itertools.pairwise(elements)
            if (comment["directive"] or "").startswith("tested-by")
            and block["language"] == "console"
            for step in _parse_session(block["body"], path, 0, set())]


def parse(path):
    """Returns the steps of the page at `path`, including its fixtures. Raises PageError."""
    text = pathlib.Path(path).read_text(encoding="utf-8")
    steps = []
    directive = []  # Applies to the next code block.
    for element in _ELEMENT.finditer(text):
        line = text.count("\n", 0, element.start()) + 1
        if element["directive"] is None:
            steps += _parse_block(element, directive, path, line)
            directive = []
            continue
        name, *arguments = element["directive"].split()
        if name == "fixture" and len(arguments) == 1:
            steps += parse(GUIDE_TESTS / "fixtures" / f"{arguments[0]}.md")
        elif name == "hidden" and _OPTIONS.issuperset(arguments):
            for step in _parse_session(element["hidden"] or "", path, line + 1, set(arguments)):
                step.expected = step.expected or ["..."]
                steps.append(step)
        elif directive or not re.match(r"\s*```", text[element.end():]):
            raise PageError(f"{path}:{line}: this directive must directly precede a code block")
        else:
            directive = [name, *arguments]
    return steps
