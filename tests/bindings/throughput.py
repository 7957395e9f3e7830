"""Measures proposals per second in each language, as a share of what C reaches in the same run.

    make bindings PROFILE=release
    PROFILE=release .venv/bin/python tests/bindings/throughput.py [LANGUAGE…]

Each language has a group of three servers on this machine. Its leader keeps 256 proposals of 128 bytes in progress. The
groups take turns, so that a busy moment of the machine meets all of them.

C and Go propose arrays. In Go, the second figure is that of 256 goroutines that propose one command each. The other languages
propose single commands, which their packages gather.
"""

from __future__ import annotations

import statistics
import sys

from languages import LANGUAGES, Cluster, leader_of, start_group

OUTSTANDING, BYTES, MILLISECONDS, ROUNDS = 256, 128, 2000, 7
LOADS = {"Go": ["load", "load-each"]}


def main(languages: list[str]) -> None:
    loads = [(language, load) for language in languages for load in LOADS.get(language, ["load"])]
    speeds: dict[tuple[str, str], list[int]] = {load: [] for load in loads}
    with Cluster() as cluster:
        groups = {language: start_group(cluster, language) for language in languages}
        for round in range(ROUNDS + 1):
            for language, load in loads:
                leader = leader_of(groups[language])
                speed = int(leader.ask(f"{load} {OUTSTANDING} {BYTES} {MILLISECONDS}").removeprefix("ok "))
                # The first round warms up the compilers of Java and JavaScript.
                if round > 0:
                    speeds[language, load].append(speed)
        in_c = speeds[loads[0]]
        for (language, load), found in speeds.items():
            share = statistics.median(speed / other for speed, other in zip(found, in_c))
            print(f"{language:10} {load:10} {statistics.median(found):8.0f} a second, {share:.2f} of {languages[0]}")


if __name__ == "__main__":
    others = [language for language in ("Python", "Go", "Java", "JavaScript") if language in LANGUAGES]
    main(["C", *(sys.argv[1:] or others)])
