"""Not a defect: ordinary life in a guest, which the simulator plants like one."""

from functools import partial

from pytest_pveha.sim.defects import defect


@defect("while the first node is off, an untouched guest restarts its service, which takes ten seconds")
def restarts_a_service(site):
    done = []

    def restart(victim):
        if not done and (guests := [one for one in site.guests_on(site.after_node(victim)) if one.spec.ha]):
            done.append(victim)
            guest = guests[0]
            process = next(iter(guests[0].processes.values()))
            site.after(30.0, partial(site.world.guest_acts.fall_silent, guest, process))
            site.after(40.0, partial(site.world.guest_acts.answer, guest, process))

    site.on("power_lost", restart)
