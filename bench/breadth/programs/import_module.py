"""Prints the CPU time of importing a name from a module, in seconds."""

import sys
import time

module, name = sys.argv[1:]
before = time.process_time()
getattr(__import__(module), name)
print(time.process_time() - before)
