"""A referee for programs that copy their own data: who leads, who is alive, and a small configuration.

    from raft_engine import Config
    from raft_engine.coordination import Client

    config = Config(cluster="shop", id=1, data_dir="referee", members={1: "127.0.0.1:7101"})
    with Client.open(config) as client, client.acquire("primary", "10.0.0.1:5432", ttl=5) as office:
        while office.is_held():
            write_to_the_storage(fencing_token=office.token)

The state machine comes with the library, and runs on its threads. So leases are renewed and ended on time, whatever the
interpreter does. Servers in other languages can be members of the same group.

    Client                     keys, watches, leases and offices, in a member or in another program
    Lease                      a lease, or an office with its fencing token
    Get, Put, IfRevision ...   the steps of `Client.transact`
    Answer, Item, MemberState  what calls return
"""

from ._client import Client as Client
from ._lease import Lease as Lease
from ._steps import Delete as Delete
from ._steps import DeletePrefix as DeletePrefix
from ._steps import Get as Get
from ._steps import IfExists as IfExists
from ._steps import IfLease as IfLease
from ._steps import IfRevision as IfRevision
from ._steps import IfValue as IfValue
from ._steps import List as List
from ._steps import Put as Put
from ._steps import Step as Step
from ._values import Answer as Answer
from ._values import Item as Item
from ._values import MemberState as MemberState
