"""Tests of the package as a whole: its imports, and the interpreters that load it."""
