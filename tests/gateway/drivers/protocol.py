"""The messages of PostgreSQL's protocol, among which a gateway and a compute mix frames of their own."""

import asyncio

HEADER_BYTES = 5
REQUESTS = {"B": "Bind", "C": "Close", "D": "Describe", "E": "Execute", "H": "Flush", "P": "Parse", "Q": "Query", "S": "Sync", "X": "Terminate"}


async def read_packet(reader):
    """Reads a start-up packet, which has a length and no type."""
    length = await reader.readexactly(4)
    return length + await reader.readexactly(int.from_bytes(length) - 4)


async def read_proxy_header(reader):
    """Reads a header of the PROXY protocol's version 2. Returns it with the port of its IPv4 client."""
    fixed = await reader.readexactly(16)
    rest = await reader.readexactly(int.from_bytes(fixed[14:]))
    return fixed + rest, int.from_bytes(rest[8:10])


async def frames(reader):
    """Yields frames until the connection ends."""
    try:
        while True:
            header = await reader.readexactly(HEADER_BYTES)
            yield header + await reader.readexactly(int.from_bytes(header[1:]) - 4)
    except (asyncio.IncompleteReadError, ConnectionError):
        return


def is_own(frame):
    """Whether a frame belongs to the gateway's protocol."""
    return frame[0] >= 0x80


def ends_request(message):
    """Whether a client's message is answered by ReadyForQuery."""
    return message[:1] in (b"Q", b"S")


def is_ready(answer):
    return answer[:1] == b"Z"


def is_fatal(answer):
    return answer[:1] == b"E" and b"\0VFATAL\0" in answer


def tells_loss(answer):
    return answer[:1] == b"E" and b"\0C40001\0" in answer


def strings(frame):
    return frame[HEADER_BYTES:].decode(errors="replace").split("\0")


def describe_request(message):
    name = REQUESTS.get(chr(message[0]), chr(message[0]))
    match name:
        case "Query":
            return f"Query {strings(message)[0]}"
        case "Parse":
            return f"Parse {strings(message)[1]}"
    return name


def describe_answer(answer):
    """Returns the text of an answer that tells an outcome, and None for any other."""
    match chr(answer[0]):
        case "C":
            return strings(answer)[0]
        case "E" | "N":
            fields = {field[:1]: field[1:] for field in strings(answer)}
            return f"{fields['S']} {fields['C']} {fields['M']}"
        case "Z":
            return f"ReadyForQuery {strings(answer)[0]}"
    return None
