"""Records the outcome of each test in the file that OUTCOMES names. This module is also a plugin of pytest."""

import json
import os

FEATURE_NOT_SUPPORTED = "0A000"
IN_FAILED_TRANSACTION = "25P02"
tests_with_missing_feature = set()


def record(test, outcome, reason=""):
    with open(os.environ["OUTCOMES"], "a") as file:
        print(json.dumps([test, outcome, reason]), file=file)


def server_error(error):
    """Returns the SQLSTATE and the message of the driver's error that has caused an error, or two empty strings."""
    while error is not None:
        if hasattr(error, "diag"):
            return error.diag.sqlstate, error.diag.message_primary
        error = error.__cause__
    return "", ""


def record_error(test, error):
    """Records a failure, and whether a missing feature has caused it."""
    state, message = server_error(error)
    if state == FEATURE_NOT_SUPPORTED or message == 'type "raster" does not exist':
        tests_with_missing_feature.add(test)
        record(test, "missing", message)
    elif state == IN_FAILED_TRANSACTION and test in tests_with_missing_feature:
        # The subtests of a test share one transaction, which the missing feature has aborted.
        record(test, "missing")
    else:
        record(test, "failed", repr(error))


def pytest_runtest_makereport(item, call):
    if call.excinfo is None:
        if call.when == "call":
            record(item.nodeid, "passed")
    elif call.excinfo.typename == "Skipped":
        record(item.nodeid, "skipped")
    else:
        record_error(item.nodeid, call.excinfo.value)
