"""A tester that crosses features, because a test of one feature misses the faults that lie where two meet.

    lists/        the features, one entry for each
    cases         takes one entry from each list: all pairs first, and then random triples
    play          runs a case on one server, through `servers` and `session`, and returns its outcome
    differences   compares the outcome with PostgreSQL's
    search        reduces and reports the findings, and checks that the run has exercised something

See docs/internals/suites.md.
"""
