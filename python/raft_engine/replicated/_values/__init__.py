"""Type checking and encoding for replicated state, arguments and results.

An annotation is parsed into a tree of shapes. A shape *packs* a value into plain data, which msgspec encodes as
MessagePack, and *unpacks* plain data into an identical value. Both directions validate. The annotation alone decides
which classes are instantiated, so bytes from the network or disk cannot make this package execute code.

msgspec's typed encoding is not used in general, because it does not check values against their annotations, and drops
unknown attributes and UTC offsets. docs/reference/python-types.md describes the supported types and their encoding.
"""

from .arguments import Arguments
from .codec import Codec, Format, split
from .description import Conflict, count_defaults, has_positions, merge, quoted
from .markers import Json, Since
from .nesting import MAX_NESTING
from .order import order_of
from .originals import Originals
from .previous import ORIGINALS_OF_OLD, unpack_described, with_every_key
from .recent import Recent
from .records import UnresolvedError, hints_of
from .shape import Description, Packing, encode
from .sortable import Sortable, write_prefix
from .stand_ins import convertible
from .successors import Successors

__all__ = [
    "MAX_NESTING",
    "ORIGINALS_OF_OLD",
    "Arguments",
    "Codec",
    "Conflict",
    "Description",
    "Format",
    "Json",
    "Originals",
    "Packing",
    "Recent",
    "Since",
    "Sortable",
    "Successors",
    "UnresolvedError",
    "convertible",
    "count_defaults",
    "encode",
    "has_positions",
    "hints_of",
    "merge",
    "order_of",
    "quoted",
    "split",
    "unpack_described",
    "with_every_key",
    "write_prefix",
]
