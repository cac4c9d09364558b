"""``pveha init`` offers the ways to switch a node without a BMC, and asks only what the user wants to tell."""

from pathlib import Path

from pytest_pveha.cli.describe.draft import Draft, Machine
from pytest_pveha.cli.describe.interview import fill_in
from pytest_pveha.cli.describe.power_control import choose_power
from pytest_pveha.cli.describe.yaml_text import YamlText
from pytest_pveha.inventory import load
from pytest_pveha.inventory.hardware import Node

UUID = "8f14e45f-ceea-4e7a-9b1c-0123456789ab"


class Typist:
    """A user who types these answers; an empty one takes the default."""

    def __init__(self, *answers: str) -> None:
        self.left = list(answers)

    def say(self, line: str) -> None:
        pass

    def confirm(self, text: str) -> bool:
        return self.left.pop(0) == "y"

    def ask(self, text: str, default: str = "") -> str:
        return self.left.pop(0) or default

    def secret(self, name: str, text: str) -> str:
        return f"file:{name}"


def site(hypervisor: str = "") -> Draft:
    nodes: dict[str, object] = {"pve1": {}, "pve2": {}}
    data = {"site": {"name": "s"}, "cluster": {"name": "s"}, "nodes": nodes, "simulator": {"quorum_device": "ffsplit"}}
    draft = Draft(data, without_bmc=dict.fromkeys(nodes, Machine(hypervisor, UUID)))
    draft.put("objectives", "tiers", "gold", value={"rto": "6 min"}, guess="what you promise")
    return draft


def chosen(draft: Draft, *answers: str) -> list[Node]:
    """Return the nodes as the written inventory has them."""
    person = Typist(*answers)
    choose_power(draft, person)
    assert not person.left
    return list(load(Path("s.yml"), YamlText(draft).inventory([]).encode()).model.nodes.values())


def test_typed_bmc_addresses_get_the_login_of_the_command_line() -> None:
    draft = site()
    login = {"user": "operator", "password": "file:given"}
    choose_power(draft, Typist("bmc", "192.0.2.1", "192.0.2.2"), login)
    assert draft.get("nodes", "pve2", "bmc") == {"address": "192.0.2.2", **login}


def test_a_vm_gets_the_agent_of_its_hypervisor() -> None:
    draft = site("kvm")
    chosen(draft, "", "", "127.0.0.1", "101", "", "102", "fence@pve", "")
    assert draft.get("nodes", "pve2", "bmc") == {
        "driver": "fence_agent",
        "agent": "fence_pve",
        "address": "127.0.0.1",
        "user": "fence@pve",
        "password": "file:fence-password",
        "plug": "102",
        "options": {"pve_node_auto": "1"},
    }


def test_without_questions_the_choices_are_only_listed() -> None:
    for hypervisor, wanted in (("kvm", ["fence_pve", "fence_virsh", UUID]), ("vmware", ["fence_vmware_rest"])):
        draft = site(hypervisor)
        choose_power(draft, None)
        assert draft.get("nodes", "pve1") == {}
        assert all(word in YamlText(draft).inventory([]) for word in wanted)


def test_the_choices_take_four_lines_however_many_nodes_lack_a_bmc() -> None:
    draft = site()
    before = YamlText(draft).inventory([]).count("\n")
    choose_power(draft, None)
    assert YamlText(draft).inventory([]).count("\n") == before + 4


def test_commands_may_switch_some_nodes_only() -> None:
    first, second = chosen(site(), "command", "plug 1 off", "plug '1' on", "", "")
    assert first.pdu is not None
    assert first.pdu.model_dump(include={"off", "on"}) == {"off": ("plug", "1", "off"), "on": ("plug", "1", "on")}
    assert second == Node()


def test_an_unusable_answer_is_asked_again() -> None:
    nodes = chosen(site(), "what", "command", "plug 'off", "on", "", "operator", "", "operator", "J. Doe")
    assert [node.operator and node.operator.who for node in nodes] == ["J. Doe"] * 2


def test_isolation_is_the_default_on_hardware_and_needs_no_key() -> None:
    assert chosen(site(), "") == [Node(), Node()]


def test_the_rto_is_asked_and_the_layout_only_on_request() -> None:
    draft = site()
    person = Typist("300", "5 min", "n", "", "")
    fill_in(draft, person, "jdoe")
    assert not person.left
    assert (draft.get("objectives", "tiers", "gold"), draft.guesses) == ({"rto": "5 min"}, {})
    assert ("nodes", "pve1") not in draft.notes
