"""The section `libraft` of the configuration. Patroni looks for a class with the name of this module."""

from patroni_libraft.dcs import Libraft

__all__ = ["Libraft"]
