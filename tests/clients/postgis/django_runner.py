"""The runner of Django's tests, which turns rasters off and records the outcomes."""

import unittest

from django.contrib.gis.db.backends.postgis.features import DatabaseFeatures
from django.test.runner import DiscoverRunner

from outcomes import record, record_error

DatabaseFeatures.supports_raster = False


class Result(unittest.TextTestResult):
    def addSuccess(self, test):
        super().addSuccess(test)
        record(test.id(), "passed")

    def addSkip(self, test, reason):
        super().addSkip(test, reason)
        record(test.id(), "skipped")

    def addError(self, test, error):
        super().addError(test, error)
        record_error(test.id(), error[1])

    def addFailure(self, test, error):
        super().addFailure(test, error)
        record_error(test.id(), error[1])

    def addSubTest(self, test, subtest, error):
        super().addSubTest(test, subtest, error)
        if error is not None:
            record_error(test.id(), error[1])


class Runner(DiscoverRunner):
    def get_resultclass(self):
        return Result
