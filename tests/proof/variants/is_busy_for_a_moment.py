"""Not a defect: ordinary life in a guest, which the simulator plants like one."""

from pytest_pveha.sim.defects import defect


@defect("while the first node is off, an untouched guest is so busy for eight seconds that its probe times out")
def is_busy_for_a_moment(site):
    busy = {}

    def begin(victim):
        if not busy and (guests := [one for one in site.guests_on(site.after_node(victim)) if one.spec.ha]):
            busy[guests[0].sid] = site.now + 30

    def seconds(usual, guest):
        return 5.0 if guest.sid in busy and 0 <= site.now - busy[guest.sid] < 8 else usual

    site.on("power_lost", begin)
    site.replace("answer_seconds", seconds)
