"""Write one block to a device ten times a second, past the page cache, and print when each write began and ended.

It runs on a Debian node and shares no code with the product. Each line is ``began ended errno``, in UTC seconds.
"""

import mmap
import os
import sys
import time

device = os.open(sys.argv[1], os.O_WRONLY | os.O_DIRECT | os.O_DSYNC)
block = mmap.mmap(-1, 4096)  # O_DIRECT needs aligned memory
while True:
    began = time.time()
    error = 0
    try:
        os.pwrite(device, block, 0)
    except OSError as failure:
        error = failure.errno or -1
    os.write(1, f"{began:.4f} {time.time():.4f} {error}\n".encode())
    time.sleep(0.1)
