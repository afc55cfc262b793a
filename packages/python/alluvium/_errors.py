"""The exceptions of the package."""


class AlluviumError(Exception):
    """A failure to start the server, or of a request to it."""


class MigrationError(AlluviumError):
    """The report that an earlier attempt to migrate a template did not succeed, possibly in another process."""
