"""The applications whose data the fixtures contain. Each runs in its own process, with the build under test.

Stored commands are replayed with this code, so an edit must not change what an existing command does.
"""
