"""The programs and the links in the documentation for C."""

import os
import re
import shlex
import subprocess
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent
TESTS = ROOT / "examples" / "tests"
FLAGS = ["-std=c11", "-Wall", "-Wextra", "-Wno-unused", "-Wno-unused-parameter", "-Werror", "-fsyntax-only"]


def blocks(page):
    return re.findall(r"^```c\n(.*?)^```$", (ROOT / page).read_text(), re.M | re.S)


def anchors(page):
    """Return the anchors that GitHub gives to the headings of a page."""
    headings = re.findall(r"^#+ (.*)$", page.read_text(), re.M)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


class GuideTest(unittest.TestCase):
    def test_the_counter_is_the_program_of_the_readme(self):
        self.assertEqual((ROOT / "examples" / "counter.c").read_text(), blocks("README.md")[0])

    def test_every_snippet_of_the_guide_compiles(self):
        found = blocks("docs/c-guide.md")
        self.assertGreater(len(found), 10)
        for block in found:
            # A snippet is either functions or statements.
            source = block if block.startswith("static ") else f"void snippet(void) {{\n{block}}}\n"
            self.check_compiles(source, "-include", TESTS / "guide.h")

    def test_the_code_for_existing_programs_compiles(self):
        (source,) = blocks("docs/existing-programs.md")
        self.check_compiles(source)

    def check_compiles(self, source, *options):
        compiler = shlex.split(os.environ.get("CC", "cc"))
        command = [*compiler, *FLAGS, f"-I{ROOT / 'include'}", *options, "-xc", "-"]
        result = subprocess.run(command, input=source, text=True, capture_output=True)
        self.assertEqual(result.returncode, 0, f"{source}\n{result.stderr}")

    def test_every_link_of_the_guide_leads_somewhere(self):
        for name in ("c-guide.md", "embedding.md", "existing-programs.md"):
            page = ROOT / "docs" / name
            for path, anchor in re.findall(r"\]\(([^)#:]*)(?:#([^)]*))?\)", page.read_text()):
                target = (page.parent / path).resolve() if path else page
                self.assertTrue(target.exists(), f"{name}: {path}")
                if anchor:
                    self.assertIn(anchor, anchors(target), f"{name}: {path}#{anchor}")


if __name__ == "__main__":
    unittest.main()
