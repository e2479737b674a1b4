# SPDX-License-Identifier: Apache-2.0
"""weft for Python: channels, requests, topics, cache, configuration, registry, locks and jobs.

See docs/bindings/python.md.
"""
from ._array import Array, as_array
from ._base import ClosedError, Error, ForkError, NotFoundError, Timeout
from ._cache import BlobWriter, Cache, CachedDirectory
from ._channel import Channel, Loan, Message
from ._cluster import Cluster, Entry, Instance, Lease, Lock, RegistryEvent, RegistryWatch, Watch
from ._consumer import Consumer
from ._job import Job
from ._node import Node
from ._topic import Publisher, Replay, Subscriber, TopicMessage
from ._value import Value

__all__ = ["Array", "BlobWriter", "Cache", "CachedDirectory", "Channel", "ClosedError", "Cluster", "Consumer", "Entry",
           "Error", "ForkError", "Instance", "Job", "Lease", "Loan", "Lock", "Message", "Node", "NotFoundError",
           "Publisher", "RegistryEvent", "RegistryWatch", "Replay", "Subscriber", "Timeout", "TopicMessage", "Value",
           "Watch", "as_array"]
