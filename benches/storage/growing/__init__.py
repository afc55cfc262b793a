"""The parts of `benches/storage/growth`."""

import sys
import time


def progress(message):
    print(time.strftime("%H:%M:%S"), message, file=sys.stderr, flush=True)


def print_table(header, rows, text_columns=1):
    """Prints a Markdown table after an empty line. The columns after the first `text_columns` are aligned to the right."""
    print("\n| " + " | ".join(header) + " |")
    print("|" + "---|" * text_columns + "---:|" * (len(header) - text_columns))
    for row in rows:
        print("| " + " | ".join(row) + " |")


def figure(value):
    """Formats a number with about three significant digits."""
    return f"{value:,.0f}" if value >= 100 else f"{value:.1f}" if value >= 10 else f"{value:.2f}"
