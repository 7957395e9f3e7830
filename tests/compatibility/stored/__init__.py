"""Records and reads the fixtures in tests/releases. See record.py and test_stored_data.py.

A fixture holds several *deployments*. Each is a folder with the data directories and backups of one cluster, and a
`plan.json` that says how to run it. The same code reads a deployment with the release that recorded it and with the
current build, so the two results can be compared.
"""
