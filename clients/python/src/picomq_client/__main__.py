"""`python -m picomq_client` is the same as `picomq-worker`."""

import sys

from ._command.main import main

if __name__ == "__main__":
    sys.exit(main())
