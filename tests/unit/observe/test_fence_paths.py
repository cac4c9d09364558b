"""All fence paths of a site: what they say, and that a refused login is not tried by node after node."""

from typing import Any

import pytest

from pytest_pveha.base.clock import LiveClock
from pytest_pveha.base.errors import AuthRefused
from pytest_pveha.handles.bmc import BmcAccess, LoginRefused
from pytest_pveha.handles.node import BmcIdentity
from pytest_pveha.handles.wire.bmc import NodeCommands
from pytest_pveha.handles.wire.ssh import CommandResult
from pytest_pveha.observe.site_facts.fence_paths import survey
from tests.support.fake_site import fake_node, fake_observer, printed

NO_SESSION = "Error: Unable to establish IPMI v2 / RMCP+ session\n"
SAID = {
    "password": f"Loading IANA PEN Registry...\n> RAKP 2 HMAC is invalid\n{NO_SESSION}",
    "user": f"Loading IANA PEN Registry...\nRAKP 2 message indicates an error : unauthorized name\n{NO_SESSION}",
    "curl": "curl: (22) The requested URL returned error: 401\n",
    "suite": f"Error in open session response message : invalid authentication algorithm\n\n{NO_SESSION}",
    "full": f"Error in open session response message : insufficient resources for session\n\n{NO_SESSION}",
}
"""ipmitool 1.8.19 and curl 7.88, tried against our own BMC."""


class Machine:
    """A node and its BMC, which says the same to every other node."""

    def __init__(self, name: str, says: str, ours: AuthRefused | None, logins: list[tuple[str, str]]) -> None:
        self.name = name
        self.node = fake_node(
            name,
            ssh=self.run,
            run_each=lambda lines: [printed(status=127) for _ in lines],
            bmc=dict(from_a_node=self.from_a_node, access=ours or BmcAccess("pveha", "OPERATOR", True, None)),
            bmc_identity=BmcIdentity(confirmed_by="J. Doe"),
        )
        self._says = says
        self._logins = logins

    def from_a_node(self) -> NodeCommands:
        tool = "curl" if self._says == "curl" else "ipmitool"
        typed = tuple((tool, self.name, self._says, suite) for suite in ("17", "3"))
        return NodeCommands(on=typed, reset=typed, status=typed, off=typed, tells=(typed,), secret="secret")

    def run(self, command: str) -> CommandResult:
        """What the BMC named in that line answers to this node."""
        words = command.replace("'", "").split()
        tool = next(at for at, word in enumerate(words) if word in ("ipmitool", "curl"))
        target, says, suite = words[tool + 1 : tool + 4]
        self._logins.append((self.name, target))
        if says == "on" or (says == "suite" and suite.startswith("3")):
            return printed("Chassis Power is on\n")
        return printed(status=22 if words[tool] == "curl" else 1, stderr=SAID[says])


def asked(says: str, ours: AuthRefused | None = None) -> tuple[dict[tuple[str, str], Any], list[tuple[str, str]]]:
    """The lines of the journal for four nodes, by path, and the logins that n3's BMC saw from the others."""
    logins: list[tuple[str, str]] = []
    names = ("n1", "n2", "n3", "n4")
    nodes = [Machine(name, says if name == "n3" else "on", ours if name == "n3" else None, logins) for name in names]
    observer = fake_observer(clock=LiveClock(), nodes=[machine.node for machine in nodes])
    survey(observer, within=1.0)
    lines = {(data["peer"], data["bmc"]): data for _, data in reversed(observer.lines)}
    assert len(lines) == 12
    return lines, [login for login in logins if login[1] == "n3"]


@pytest.mark.parametrize("says", ["password", "user", "curl"])
def test_a_refused_login_is_tried_by_one_node_alone(says: str) -> None:
    """BMCs lock an account after a few refusals, and healing needs it; every path to that BMC says what happened."""
    lines, logins = asked(says)
    assert len(logins) == 1
    first = lines.pop(logins[0])
    assert first["answer"] == "no"
    assert "refused our login" in first["saw"]
    others = [line for (_, bmc), line in lines.items() if bmc == "n3"]
    assert {line["answer"] for line in others} == {"cant_tell"}
    assert all("not asked" in line["saw"] and "lock an account" in line["saw"] for line in others)
    assert {line["answer"] for (_, bmc), line in lines.items() if bmc != "n3"} == {"yes"}


def test_what_we_were_refused_no_node_tries() -> None:
    """Our own login comes first; refused, it is not tried from anywhere, and no path works: all nodes have the same."""
    lines, logins = asked("password", LoginRefused("BMC n3 refused user 'pveha'"))
    assert logins == []
    assert {(line["answer"], line["saw"]) for (_, bmc), line in lines.items() if bmc == "n3"} == {
        ("no", "BMC n3 refused user 'pveha'")
    }


@pytest.mark.parametrize(("says", "answer"), [("suite", "yes"), ("full", "no")])
def test_what_is_no_refused_login_is_tried_by_each(says: str, answer: str) -> None:
    """A BMC without a free session, or without the first cipher suite, is asked by everybody."""
    lines, logins = asked(says)
    assert {peer for peer, _ in logins} == {"n1", "n2", "n4"}
    assert {line["answer"] for (_, bmc), line in lines.items() if bmc == "n3"} == {answer}
