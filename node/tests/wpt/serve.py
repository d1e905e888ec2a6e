"""Serves a checkout of the Web Platform Tests on loopback, and prints the port."""

import logging
import sys

from wptserve.config import ConfigBuilder
from wptserve.server import WebTestHttpd

root = sys.argv[1]
sys.path.insert(0, root)
logging.disable(logging.CRITICAL)
with ConfigBuilder(logging.getLogger(), browser_host="127.0.0.1", ports={"http": [0]}) as config:
    server = WebTestHttpd(host="127.0.0.1", port=0, doc_root=root, config=config)
    server.start()
    print(server.port, flush=True)
    sys.stdin.read()
    server.stop()
