"""The first program and the links in the documentation for C."""

import re
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent


def blocks(page):
    return re.findall(r"^```c\n(.*?)^```$", (ROOT / page).read_text(), re.M | re.S)


def anchors(page):
    """Return the anchors that GitHub gives to the headings of a page."""
    headings = re.findall(r"^#+ (.*)$", page.read_text(), re.M)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def test_the_counter_is_the_program_of_the_readme():
    assert (ROOT / "examples" / "counter.c").read_text() == blocks("README.md")[0]


def test_every_link_of_the_guide_leads_somewhere():
    for name in ("c-guide.md", "embedding.md", "existing-programs.md"):
        page = ROOT / "docs" / name
        for path, anchor in re.findall(r"\]\(([^)#:]*)(?:#([^)]*))?\)", page.read_text()):
            target = (page.parent / path).resolve() if path else page
            assert target.exists(), f"{name}: {path}"
            if anchor:
                assert anchor in anchors(target), f"{name}: {path}#{anchor}"
