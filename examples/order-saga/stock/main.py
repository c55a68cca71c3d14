"""Runs the stock's host until SIGTERM or Ctrl-C.

Connects to CALLBOARD_SERVER (default: 127.0.0.1:7070).
"""

import logging

from callboard import run, serve

from stock import Stock

if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(name)s: %(message)s")
    run(serve(Stock))
