"""Requests in JSON to one of the server's HTTP ports."""

import json
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from typing import Any
from urllib.parse import urlsplit

from ._errors import AlluviumError

TIMEOUT_SECONDS = 60


class Endpoint:
    """An address, with the headers of every request to it. Several threads may use it at once."""

    def __init__(self, address: str, headers: dict[str, str]) -> None:
        self._address = urlsplit(address)
        self._headers = {**headers, "Content-Type": "application/json"}

    def call(self, method: str, path: str, body: object = None, allowed: HTTPStatus | None = None) -> Any:
        """Returns the answer for a path below the address. Raises `AlluviumError` unless the status is 200 or `allowed`."""
        # Unlike `urllib`, this class never uses a proxy that the environment names.
        connection = HTTPConnection(self._address.netloc, timeout=TIMEOUT_SECONDS)
        try:
            connection.request(method, f"{self._address.path}/{path}", None if body is None else json.dumps(body), self._headers)
            response = connection.getresponse()
            answer = response.read().decode()
        except (OSError, HTTPException) as error:
            raise AlluviumError(f"The server did not answer {method} {path}: {error}") from error
        finally:
            connection.close()
        if response.status not in (HTTPStatus.OK, allowed):
            raise AlluviumError(f"The server refused {method} {path} with status {response.status}: {answer}")
        return json.loads(answer)
