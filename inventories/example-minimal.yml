# A small real site, tested with test guests. `pveha init` writes such a file; example-prod.yml has every block.
# This is enough for readiness tests. For faults, add the consent that `pveha plan FILE --consent` prints.
site: {name: example-minimal}

cluster:
  name: prod1                           # as `pvecm status` shows it
  api:
    endpoints: [192.0.2.11, 192.0.2.12, 192.0.2.13]
    token_id: pveha@pve!run
    token_secret: env:PVEHA_TOKEN_SECRET
    ca_file: pve-root-ca.pem            # a copy of /etc/pve/pve-root-ca.pem

nodes:                                  # without a bmc or pdu, tests cut a node's network instead of its power
  pve1:
    address: 192.0.2.11
    ssh: &ssh {key_file: ~/.ssh/id_ed25519, known_hosts: ~/.ssh/known_hosts}
  pve2: {address: 192.0.2.12, ssh: *ssh}
  pve3: {address: 192.0.2.13, ssh: *ssh}

test_guests: {ids: [9100, 9139]}        # free VMIDs
production: spare

objectives:
  tiers:
    gold: {rto: 10 min}
