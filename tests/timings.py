"""Prints where the time of a test run went, from nextest's JUnit files. `make test` ends with it."""

import sys
from collections import defaultdict
from pathlib import Path
from xml.etree import ElementTree

N_ROWS = 10


def main(files: list[Path]) -> None:
    runs = [ElementTree.parse(file).getroot() for file in files]
    seconds_of_test: dict[str, float] = {}
    seconds_in_module: dict[str, list[float]] = defaultdict(list)
    for run in runs:
        for case in run.iter("testcase"):
            name = f"{case.attrib['classname']} {case.attrib['name']}"
            seconds = float(case.attrib["time"])
            seconds_of_test[name] = seconds
            module = name.rpartition("::")[0] if "::" in case.attrib["name"] else case.attrib["classname"]
            seconds_in_module[module].append(seconds)

    print_slowest("tests", seconds_of_test)
    print_slowest("modules", {f"{module} ({len(times)})": sum(times) for module, times in seconds_in_module.items()})
    elapsed = sum(float(run.attrib["time"]) for run in runs)
    print(f"\n{len(seconds_of_test)} tests ran in {elapsed:.0f} s. Their own times add up to {sum(seconds_of_test.values()):.0f} s.")


def print_slowest(title: str, seconds_by_name: dict[str, float]) -> None:
    print(f"\nSlowest {title}:")
    for name, seconds in sorted(seconds_by_name.items(), key=lambda row: row[1], reverse=True)[:N_ROWS]:
        print(f"{seconds:7.1f} s  {name}")


if __name__ == "__main__":
    main([Path(argument) for argument in sys.argv[1:]])
