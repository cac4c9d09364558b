"""A run's report and its plan as people read them: terminal, HTML, PDF, Markdown and JUnit.

``summary`` builds page one, ``results`` picks the word for a result, and ``templates`` has the pages. It may import
``logbook`` and ``judge``.
"""
