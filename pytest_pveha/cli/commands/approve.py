"""``pveha approve``: a second person signs a plan."""

import argparse
from pathlib import Path

from pytest_pveha.base.errors import EvidenceError, UsageError
from pytest_pveha.cli.output import row, say
lazy from pytest_pveha.results.report.plan import PlanPage
lazy from pytest_pveha.run.approval import approve
lazy from pytest_pveha.run.plan import digest, parse

RISKS_UNKNOWN = "This file doesn't list further risks, such as an untried watchdog. `pveha plan --json` writes them."


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "approve",
        help="sign a plan, as the second person",
        description="Summarizes the plan and signs it with another SSH key than the one that seals the evidence; "
        "the signature is PLAN.approval. If the inventory has consent.approval, no fault is injected without it. Exit "
        "code 0: signed; 4: the file isn't a plan, or the key can't sign.",
    )
    parser.add_argument("plan", metavar="PLAN", type=Path, help="the file that pveha plan --json wrote")
    parser.add_argument(
        "--key",
        metavar="FILE",
        type=Path,
        required=True,
        help="the approver's OpenSSH key: a private key (mode 0600), or a public key if an agent has the private one",
    )
    parser.add_argument("--identity", metavar="ID", required=True, help="the approver, usually an e-mail address")
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Sign the plan with the approver's key, and write the signature beside it. Then print what was approved."""
    try:
        path, allowed_signers_line = approve(options.plan, options.key, options.identity)
    except EvidenceError as error:
        raise UsageError(str(error)) from None
    raw = options.plan.read_bytes()
    document = parse(raw, str(options.plan))
    risks = [RISKS_UNKNOWN] if document.risks is None else document.risks
    for text in PlanPage(document, digest(raw), risks=risks).lines(details=True):
        say(text)
    say()
    row("approved", f"by {options.identity}: {path}")
    row("allowed by", f"this line in consent.approval.allowed_signers: {allowed_signers_line.strip()}")
    return 0
