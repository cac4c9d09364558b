"""One client for each protocol. This package knows nothing of high availability, and may import only ``inventory``.

Every call takes a Deadline, runs under ``clock.guard``, and returns a value or raises one of ``errors.SiteError``:
Unreachable (no answer), AuthRefused (the answer was a refusal) or ProtocolError (the answer was unusable).
The libraries' own timeouts are backstops, far above any deadline: they never decide a result.
"""
