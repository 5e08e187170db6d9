"""Fails unless a watch of etcd3gw delivers events of all sizes. The argument is the address of a member."""

import queue
import sys

from etcd3gw.client import Etcd3Client
from etcd3gw.watch import Watcher

host, port = sys.argv[1].split(":")
client = Etcd3Client(host, int(port), api_path="/v3/")
events = queue.Queue()
watcher = Watcher(client, "key", events.put)

try:
    for size in [1, 200_000, 3000, 1_400_000, 1]:
        print("a put of", size, "bytes", flush=True)
        client.put("key", "v" * size)
        assert len(events.get(timeout=20)["kv"]["value"]) == size
finally:
    watcher.stop()
