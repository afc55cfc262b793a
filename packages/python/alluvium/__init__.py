"""A temporary Alluvium server, and private databases on it for tests.

    with alluvium.start() as server:
        template = server.template(migrate)
        with server.copy(template) as database:
            connect(database.url)

The module `alluvium.pytest_plugin` offers the same objects as fixtures.
"""

from ._errors import AlluviumError, MigrationError
from ._process import binary_path
from ._server import Database, Server, Template, start

__all__ = ["AlluviumError", "Database", "MigrationError", "Server", "Template", "binary_path", "start"]
