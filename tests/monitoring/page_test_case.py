"""The browser, the certificates and the checks that the tests of the console's pages share."""
import argparse
import pathlib
import re
import subprocess
import sys
import tempfile
import unittest

from browser import Browser
from launch.process import ROOT, TLS, wait_for

_FIND_FAINT_BADGES = pathlib.Path(__file__).with_name("badge_contrast.js").read_text().partition(
    "export default ")[2]


class PageTestCase(unittest.TestCase):
    options = None

    @classmethod
    def setUpClass(cls):
        cls.browser = cls.enterClassContext(Browser())
        cls.tls = cls.enterClassContext(tempfile.TemporaryDirectory())
        subprocess.run([ROOT / "deploy/local/certificates.sh", cls.tls, "admin", "root"],
                       check=True)
        TLS.load_verify_locations(f"{cls.tls}/ca.crt")
        TLS.load_cert_chain(f"{cls.tls}/admin.crt", f"{cls.tls}/admin.key")

    def setUp(self):
        self.browser.open("about:blank")
        self.browser.emulate()
        self.browser.take_errors()

    def await_match(self, pattern, read_text):
        try:
            wait_for(pattern, lambda: re.search(pattern, read_text()))
        except AssertionError:
            self.fail(f"no {pattern} in: {read_text()}\nerrors: {self.browser.take_errors()}")

    def expect(self, selector, pattern):
        self.await_match(pattern, lambda: self.browser.text(selector))

    def check_rendering(self, name, origin, width, color_scheme):
        """Saves a screenshot, and checks what must hold in every situation."""
        self.browser.screenshot(self.options.screenshots / f"{name}.png")
        self.assertEqual(self.browser.take_errors(), [])
        self.assertNotRegex(self.browser.text("body"), "undefined|null|NaN")
        self.assertEqual(self.browser.evaluate("document.documentElement.scrollWidth"), width)
        clipped_cells = self.browser.evaluate(
            "[...document.querySelectorAll('td')].map(cell => cell.getBoundingClientRect())"
            f".filter(box => box.width === 0 || box.right > {width})")
        self.assertEqual(clipped_cells, [])
        self.assertEqual(self.browser.evaluate(f"({_FIND_FAINT_BADGES})()"), [])
        origins = self.browser.evaluate(
            "performance.getEntriesByType('resource').map(entry => new URL(entry.name).origin)")
        self.assertEqual(set(origins), {origin})
        background = self.browser.evaluate("getComputedStyle(document.body).backgroundColor")
        is_dark = max(map(int, re.findall(r"\d+", background))) < 64
        self.assertEqual(is_dark, color_scheme == "dark")


def main(usage):
    parser = argparse.ArgumentParser(usage=usage)
    parser.add_argument("--programs", type=pathlib.Path, required=True)
    parser.add_argument("--screenshots", type=pathlib.Path, required=True)
    PageTestCase.options, unittest_arguments = parser.parse_known_args()
    unittest.main(argv=sys.argv[:1] + unittest_arguments, verbosity=2)
