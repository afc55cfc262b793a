"""A suite that loses the compute under real drivers, and compares each driver's own report with the stored rows.

    program --- Line --- gateway --- Link --- compute

    programs/     an ordinary application for each driver
    applications  starts these programs, and reads their reports
    protocol      reads and describes messages
    proxies       records the exchange, and loses the compute at an exact message
    oracle        compares reports with rows, and collects the findings
    cuts          tries every message of every scenario
    kills         kills primaries at random moments under load

See docs/internals/suites.md.
"""
