"""Writes large znodes, as another application on the same ZooKeeper does, until the server fails.

The arguments are the server's address, and `keep` or `delete`: what the application does with each znode.
"""
import os
import sys

from kazoo.client import KazooClient

ADDRESS, FATE = sys.argv[1:]
client = KazooClient(ADDRESS)
client.start(30)
for number in range(1000):
    try:
        client.create_async(f"/job-{number}", os.urandom(500_000)).get(timeout=30)
        if FATE == "delete":
            client.delete_async(f"/job-{number}").get(timeout=30)
    except Exception:
        break
os._exit(0)
