"""``python -m tests.support.in_process.call FILE``: call the pickled function, and replace it by its result."""

import pickle
import sys
from pathlib import Path

if __name__ == "__main__":
    file = Path(sys.argv[1])
    function = pickle.loads(file.read_bytes())
    file.write_bytes(pickle.dumps(function()))
