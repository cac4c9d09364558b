"""An example of a readiness check: it refuses destructive tests while an outlet is off."""

from pytest_pveha.api import Answer, Observer, check, no, yes


@check("outlets", "Every outlet is on", "switch the outlet on, on the PDU's own page", blocks=True)
def outlets(observer: Observer) -> Answer:
    states = {node.name: node.pdu.state() for node in observer.site.nodes if node.pdu is not None}
    if off := [node for node, state in states.items() if state == "off"]:
        return no(f"the outlet of {', '.join(off)} is off")
    return yes(f"on: {', '.join(states) or 'there is no PDU'}")
