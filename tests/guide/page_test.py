#!/usr/bin/env -S python3 -B
"""Tests that pages are parsed as documented, and that wrong output is detected."""
import tempfile
import unittest

import page


def parse(text):
    with tempfile.NamedTemporaryFile("w", suffix=".md") as file:
        file.write(text)
        file.flush()
        return page.parse(file.name)


def console(lines, directive=None):
    return (f"<!-- guide: {directive} -->\n" if directive else "") + f"```console\n{lines}\n```\n"


class ParseTest(unittest.TestCase):
    def test_prompts_select_machines(self):
        steps = parse(console("$ a\n# HELP is output\nnode1,lb1# b"))
        self.assertEqual([(step.hosts, step.command, step.expected) for step in steps],
                         [(["admin"], "a", ["# HELP is output"]), (["node1", "lb1"], "b", [])])

    def test_commands_continue(self):
        (step,) = parse(console("$ a \\\n  > file |\n> b \\\n> c\nout\n> quoted"))
        self.assertEqual(step.command, "a \\\n  > file |\nb \\\nc")
        self.assertEqual(step.expected, ["out", "> quoted"])

    def test_directive_applies_to_one_block_and_fails_to_its_last_command(self):
        steps = parse(console("$ a\n$ b", "retry fails") + console("$ c"))
        self.assertEqual([step.options for step in steps], [{"retry"}, {"retry", "fails"}, set()])

    def test_finds_blocks_in_lists(self):
        (step,) = parse("1. Run:\n\n   ```console\n   $ a\n   out\n   ```\n")
        self.assertEqual((step.command, step.expected), ("a", ["out"]))

    def test_rejects_blocks_that_would_not_be_checked(self):
        for text in ["```sh\na\n```\n",
                     "```\na\n```\n",
                     console("a"),
                     console("$ a", "retyr"),
                     console("$ a", "untested"),
                     console("$ a", "tested-by tests/missing.sh"),
                     "<!-- guide: retry -->\nText.\n" + console("$ a")]:
            with self.subTest(text), self.assertRaises(page.PageError):
                parse(text)


class AcceptsTest(unittest.TestCase):
    def test_output(self):
        for options, shown, actual, accepted in [
                ("", "", "", True),
                ("", "", "warning\n", False),
                ("", "a", "a\nb\n", False),
                ("", "a.c", "abc", False),
                ("", "| a |\n+---+", "|   a |\n\n+-----+\n", True),
                ("", "a ... d", "a b c d", True),
                ("", "a ... d", "a\nd", False),
                ("", "a\n...\nd", "a\nd", True),
                ("", "a\n...\nd", "a\nb\nc\nd", True),
                ("", "a\n...\nd", "a\nb\nc", False),
                ("", "slot 1", "slot 2", False),
                ("varies", "slot 1, 0.5 s, 5b0f6e1c", "slot 23, 7 s, c41a7d95e0b6328f", True),
                ("varies", "slot 1", "slot none", False),
                ("varies", "node1", "node2", False)]:
            with self.subTest(shown=shown, actual=actual):
                step = page.Step("", [], "", set(options.split()), shown.splitlines())
                self.assertEqual(step.accepts(0, actual), accepted)

    def test_exit_status(self):
        self.assertFalse(page.Step("", [], "").accepts(1, ""))
        self.assertFalse(page.Step("", [], "", {"fails"}).accepts(0, ""))
        self.assertTrue(page.Step("", [], "", {"fails"}).accepts(1, ""))


if __name__ == "__main__":
    unittest.main()
