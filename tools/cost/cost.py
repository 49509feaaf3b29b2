#!/usr/bin/env python3
"""Writes every price, and each setup's latency and capacity: for the deploy command, the README and the manual.

They follow from prices.json and the function's benchmark, by the deploy command's cost_model.py.

    tools/cost/cost.py            write them
    tools/cost/cost.py --check    fail if a page has others
"""

import json
import pathlib
import re
import sys

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parent.parent
MEASURED_PAGES = [ROOT / "docs/reference/performance.md", ROOT / "benches/README.md"]
TEMPLATE = ROOT / "infra/template.yaml"
DEPLOY_PRICES = ROOT / "infra" / "outbox_deploy" / "prices.json"
BEGIN, END = "<!-- Written by tools/cost/cost.py. -->\n", "<!-- End of what it writes. -->\n"
PRICE = json.loads((HERE / "prices.json").read_text())

# Each type of resource in the template is either in the tables or free.
PRICED = {"CloudWatch::Alarm", "CloudWatch::Dashboard", "Lambda::EventSourceMapping", "Logs::LogGroup", "Serverless::Function", "SQS::Queue"}
FREE = {"EC2::SecurityGroup", "IAM::ManagedPolicy", "IAM::Role", "Lambda::Alias", "Scheduler::ScheduleGroup", "SQS::QueuePolicy"}
# The function that starts the migration runs only during a deploy.
FREE |= {"Lambda::EventInvokeConfig", "Lambda::Function"}


def measured() -> dict[str, object]:
    """What `make bench` has written of the function."""
    begin, end = "<!-- Written by make bench ONLY=lambda. -->", "<!-- End of what"
    sections = [page.read_text().split(begin)[1].partition(end)[0] for page in MEASURED_PAGES]
    return {
        # Every request to AWS is signed with SHA-256, and processors that lack those instructions are old.
        "is_measured_on_slow_machine": "without SHA instructions" in sections[0],
        "measured": {label: row for section in sections for label, row in medians(section).items()},
    }


def medians(section: str) -> dict[str, dict[int, float]]:
    """A table by row and memory size. A cell starts with its median, and a range may follow."""
    head, _, *rows = (line.split("|")[1:-1] for line in section.splitlines() if line.startswith("|"))
    sizes = [int(re.sub(r"\D", "", cell)) for cell in head[1:]]
    return {label: {mb: float(cell.split()[0].replace(",", "")) for mb, cell in zip(sizes, cells, strict=True)} for label, *cells in rows}


def check_template() -> None:
    types = re.findall(r"^    Type: AWS::(\S+)$", TEMPLATE.read_text(), re.MULTILINE)
    if unknown := set(types) - PRICED - FREE:
        sys.exit(f"tools/cost/cost.py has no price for {', '.join(sorted(unknown))}")


def write(page: pathlib.Path, figures: str) -> None:
    text = page.read_text()
    before, rest = text.split(BEGIN)
    _, after = rest.split(END)
    update(page, f"{before}{BEGIN}\n{figures}\n{END}{after}")


def update(page: pathlib.Path, written: str) -> None:
    if sys.argv[1:] == ["--check"]:
        if written != page.read_text():
            sys.exit(f"{page.parent.name}/{page.name} has other figures than tools/cost/cost.py computes: run it")
    else:
        page.write_text(written)


def main():
    if sys.argv[1:] not in ([], ["--check"]):
        sys.exit("usage: tools/cost/cost.py [--check]")
    check_template()
    update(DEPLOY_PRICES, json.dumps(PRICE | measured(), indent=2) + "\n")
    # Only now, because the model reads that file when it is imported.
    sys.dont_write_bytecode = True
    sys.path.append(str(ROOT / "infra"))
    import tables

    write(ROOT / "README.md", tables.for_readme())
    write(ROOT / "docs/reference/cost.md", tables.for_cost_page())
    write(ROOT / "docs/deploying/deploy.md", tables.parameters_of_setups())
    write(ROOT / "docs/deploying/stack.md", tables.memory_sizes())


main()
