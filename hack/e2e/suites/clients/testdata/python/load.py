"""A steady load from etcd3gw. restarts_test.go describes its input and output."""

import itertools
import json
import os
import sys
import threading
import time

from etcd3gw.client import Etcd3Client
from etcd3gw.exceptions import ConnectionFailedError
from etcd3gw.lease import Lease
from etcd3gw.watch import Watcher

TIMEOUT = 5
PREFIX = os.environ["PREFIX"]
ENDPOINTS = [address.split(":") for address in os.environ["ENDPOINTS"].split(",")]

clients = [Etcd3Client(host, int(port), api_path="/v3/", timeout=TIMEOUT) for host, port in ENDPOINTS]
failures = []
written = set()
events = []


def on_any_member(first, call):
    """etcd3gw knows one address. Like a load balancer, this tries the next member only if it cannot connect."""
    try:
        return call(clients[first % len(clients)])
    except ConnectionFailedError as error:
        if "Connection refused" not in error.detail_text:
            raise
        return call(clients[(first + 1) % len(clients)])


def send(number):
    began = time.monotonic()
    try:
        if number % 4 == 0:
            on_any_member(number, lambda client: Lease(leases[number // 4 % len(leases)].id, client).refresh())
        else:
            on_any_member(number, lambda client: client.put(f"{PREFIX}/{number}", "value"))
            written.add(f"{PREFIX}/{number}".encode())
        if time.monotonic() - began > TIMEOUT:  # older versions ignore their timeout
            failures.append("timeout")
    except Exception as error:
        failures.append(repr(error) + str(getattr(error, "detail_text", "")))


def watch():
    """Resumes on the next member when the response ends. etcd3gw has no public way to report that."""
    for client in itertools.cycle(clients):
        start = int(events[-1]["kv"]["mod_revision"]) + 1 if events else 1
        try:
            watcher = Watcher(client, PREFIX + "/", events.append, range_end=PREFIX + "0", start_revision=start)
            watcher._executor.shutdown(wait=True)
        except OSError:
            pass
        time.sleep(0.05)


def missed():
    return len(written - {event["kv"]["key"] for event in events})


leases = [clients[0].lease(10) for _ in range(4)]
threading.Thread(target=watch, daemon=True).start()
running = threading.Thread(target=sys.stdin.read)
running.start()
print("ready", flush=True)

requests = []
while running.is_alive():
    requests.append(threading.Thread(target=send, args=[len(requests)]))
    requests[-1].start()
    running.join(0.1)

lost = sum(lease.refresh() <= 0 for lease in leases)
for request in requests:
    request.join()

deadline = time.monotonic() + 2 * TIMEOUT
while missed() and time.monotonic() < deadline:
    time.sleep(0.05)

report = {"requests": len(requests), "failures": failures, "missedEvents": missed(), "lostLeases": lost}
print(json.dumps(report), flush=True)
os._exit(0)  # the watcher's thread would block the exit
