"""Play a simulated site and its run in one thread, where a request is a function call.

That gives the same journal as real sockets at a third of the cost, and fork(2) copies site and run together. A test
asks for it with the fixture ``in_process``, and starts its commands as usual, through ``warm_start.run``. The test's
own process can't reach such a site. A site with a part that needs real sockets gets a process of its own.

``kernel`` and ``clock`` replace the scheduler, ``wiring`` the site's servers, and ``transport`` the clients' sockets.
``host`` joins them to the product, ``commands`` keeps the site between two commands, and ``branches`` forks it.
"""
