"""Planted defects of guests that were recovered, answer, and aren't what they were."""

from dataclasses import replace

from pytest_pveha.sim.defects.definition import defect
lazy from pytest_pveha.sim.defects.site import Site
lazy from pytest_pveha.sim.world.model import Node

_TEST = "tests/proof/mutants/test_impostors.py"
_POWER_LOSS = "suites/nodes/test_power_loss.py::test_power_loss_of_one_node[other-1]"


@defect(
    "a recovered web server shows its default page",
    "the disk with its content isn't mounted in the guest",
    caught_by=_TEST,
    verdict="accepted",
)
def default_page_after_recovery(site: Site) -> None:
    default = "<html><head><title>Welcome to nginx!</title></head><body>Thank you for using nginx.</body></html>"
    site.replace("page", lambda page, guest: default if guest.came_back else page)


@defect(
    "a recovered guest has another host name",
    "it started from the disk of the template that it was cloned from",
    caught_by=_TEST,
    verdict="rejected",
)
def template_after_recovery(site: Site) -> None:
    site.replace("guest_name", lambda name, guest: "debian-template" if guest.came_back else name)


@defect(
    "the clock of a recovered guest is an hour behind",
    "it reads the hardware clock as local time, and its time service waits for a name server",
    caught_by=_TEST,
    verdict="rejected",
)
def late_clock_after_recovery(site: Site) -> None:
    site.replace("guest_clock", lambda ahead, guest: -3600.0 if guest.came_back else ahead)


@defect(
    "the disk of a recovered guest fails requests",
    "the storage is only read by the node on which it runs now",
    caught_by=_TEST,
    verdict="rejected",
)
def failing_disk_after_recovery(site: Site) -> None:
    site.replace("failed_requests", lambda failed, guest, process: failed + 17 if guest.came_back else failed)


@defect(
    "requests to a recovered guest's disk fail until it is at home again",
    "the other nodes have one dead path to the storage",
    caught_by=_POWER_LOSS,
    verdict="rejected",
    finds="disk-requests-failed",
    long=True,
)
def failing_disk_away_from_home(site: Site) -> None:
    site.replace("failed_requests", lambda failed, guest, process: 0 if guest.spec.node in guest.processes else 7)


@defect(
    "a web server shows its default page on every node but its own",
    "its content is on a mount that only its own node has",
    caught_by=_POWER_LOSS,
    verdict="accepted",
    finds="guest-shows-other-page",
    site="web pages",
    long=True,
)
def default_page_away_from_home(site: Site) -> None:
    site.replace("page", lambda page, guest: page if guest.spec.node in guest.processes else "<h1>It works!</h1>")


@defect(
    "a recovered web server has a self-signed default certificate",
    "the volume with its certificate isn't mounted, so it makes one itself",
    caught_by=_POWER_LOSS,
    verdict="rejected",
    finds="guest-has-other-certificate",
    naming=("CN=localhost",),
    site="certificate",
    long=True,
)
def default_certificate_after_recovery(site: Site) -> None:
    site.replace(
        "certificate", lambda own, guest: replace(own, name="localhost", issuer="") if guest.came_back else own
    )


@defect(
    "a recovered web server has a certificate that has expired",
    "the renewed one was only loaded, and the old one is still in the file that it reads at its start",
    caught_by=_POWER_LOSS,
    verdict="rejected",
    finds="guest-has-other-certificate",
    naming=("O=Simulated",),
    site="certificate",
    long=True,
)
def expired_certificate_after_recovery(site: Site) -> None:
    site.replace("certificate", lambda own, guest: replace(own, expires=-86400.0) if guest.came_back else own)


@defect(
    "while a node is away, disk requests of a guest without HA on another node fail",
    "the storage's controller fails over when it loses a client",
    caught_by=_POWER_LOSS,
    verdict="rejected",
    finds="disk-requests-failed",
    naming=("vm:107", "pve3"),
    long=True,
)
def failing_disk_of_a_bystander(site: Site) -> None:
    lost: list[Node] = []
    site.on("node_lost", lost.append)
    site.replace("failed_requests", lambda failed, guest, process: 4 if lost and not guest.spec.ha else failed)


@defect(
    "once a node was lost, a web server on another node shows an error page, with status 200",
    "it doesn't connect again to its database, which was on the lost node",
    caught_by=_POWER_LOSS,
    verdict="accepted",
    finds="guest-shows-other-page",
    naming=("vm:106",),
    site="web pages",
    long=True,
)
def error_page_of_a_bystander(site: Site) -> None:
    lost: list[Node] = []
    site.on("node_lost", lost.append)
    site.replace("page", lambda page, guest: "<h1>No database</h1>" if lost and guest.vmid == 106 else page)
