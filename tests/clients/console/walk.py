"""An operator's walk through the console of `alluvium dev --tokens …`. Arguments: its URL, a token that may operate, and a free port.

tests/clients/console/mod.rs has made the role `app`, a table whose name is markup, and a session that waits for a lock of another one.
"""

import sys

from browser import Browser

URL, TOKEN, DRIVER_PORT = sys.argv[1:]
MARKUP = "<img src=x onerror=alert(1)>"
DIALOG = "//dialog"


def run_sql(browser, sql, button="Run"):
    browser.type("textarea", sql)
    browser.click(button)


def sign_in(browser):
    browser.open(URL)
    browser.type(".sign-in input", "wrong")
    browser.click("Sign in")
    browser.wait_for(".problem", "not known")
    browser.type(".sign-in input", TOKEN)
    browser.click("Sign in")
    browser.wait_for(".state", "Healthy")
    browser.wait_for(".copyable", "postgresql://postgres@127.0.0.1:")


def editor(browser):
    browser.click("SQL editor")
    run_sql(browser, "SELECT 1")
    browser.wait_for(".output", "28P01")
    browser.type("[name=user]", "app")
    browser.type("[name=password]", "sesame")
    run_sql(browser, f"SELECT current_user, '{MARKUP}' AS \"{MARKUP}\"")
    browser.wait_for(".rows tbody", f"app\t{MARKUP}")
    run_sql(browser, "SELECT * FROM pg_class a JOIN pg_type b ON b.oid = a.reltype", "Analyze")
    browser.until("a tree", lambda: browser.evaluate("document.querySelectorAll('.plan ul ul .node').length >= 2"))


def tables_and_insights(browser):
    browser.click("Tables")
    browser.wait_for("main table", f"public.{MARKUP}")
    browser.click("Replication")
    browser.wait_for(".flows", MARKUP)
    browser.wait_for("main table", "disabled")
    browser.click("Query insights")
    browser.wait_for("main table", f'UPDATE "{MARKUP}" SET n = $1')
    browser.wait_for(".legend", "Lock")
    browser.until("drawn charts", lambda: browser.evaluate("[...document.querySelectorAll('.plot img')].filter(i => i.naturalWidth).length == 2"))


def advisor(browser):
    browser.click("Index advisor")
    browser.wait_for(".copyable", "CREATE INDEX ON public.visits USING btree (page);")
    browser.click("Verify")
    browser.wait_for("main .badge.good, main .badge.warn", "Measured gain")


def sessions(browser):
    waiting = "//tr[contains(., 'waits for')]"
    browser.click("Sessions")
    browser.click("Cancel", waiting)
    browser.wait_for("dialog", MARKUP)
    browser.click("Cancel", DIALOG)
    browser.click("Cancel", waiting)
    browser.click("Cancel statement", DIALOG)
    browser.until("the end of the wait", lambda: "waits for" not in browser.text("main"))


def branches(browser):
    browser.click("Branches")
    browser.wait_for("main table", "main")
    browser.click("New branch")
    browser.type("dialog [name=name]", "trial")
    browser.type("dialog [name=allowed]", "app")
    browser.click("Create branch", DIALOG)
    browser.wait_for("dialog .copyable", "//pg_branch.trial.postgres@")
    browser.type("dialog [name=role]", "ann.lee")
    browser.wait_for("dialog .copyable", "//pg_branch.trial.ann.lee@")
    browser.click("Close", DIALOG)
    browser.click("Limits", "//tr[contains(., 'trial')]")
    browser.type("dialog [name=connections]", "20")
    browser.click("Save limits", DIALOG)
    browser.wait_for("main table", "20 connections")
    browser.click("Restore", "//tr[contains(., 'trial')]")
    browser.click("Show tables", DIALOG)
    browser.wait_for("dialog .preview", f'public."{MARKUP}"\t1\t1')
    assert "The last commit by then" in browser.text("dialog .preview")
    browser.act("xpath", "//option[.='Present state of main']", "click", {})
    browser.type("dialog [name=confirm]", "trial")
    browser.click("Restore", DIALOG)
    browser.wait_for(".toast", "trial-before-")
    browser.click("Delete", "//tr[.//a[.='trial']]")
    assert browser.evaluate("document.querySelector('dialog .danger').disabled")
    browser.type("dialog [name=confirm]", "trial")
    browser.click("Delete", DIALOG)
    browser.until("the end of the branch", lambda: "trial" not in browser.text("main table a").split())


def long_names(browser):
    name = "w" * 63
    browser.click("New branch")
    browser.type("dialog [name=name]", name)
    browser.click("Create branch", DIALOG)
    browser.wait_for("dialog .copyable", name)
    browser.click("Close", DIALOG)
    browser.click("New restore point")
    browser.type("dialog [name=name]", "m" * 63)
    browser.act("xpath", f"//dialog//option[.='{name}']", "click", {})
    browser.click("Create restore point", DIALOG)
    browser.wait_for("main", "m" * 63)
    assert browser.evaluate("[...document.querySelectorAll('main .scroll')].every(e => e.scrollWidth <= e.clientWidth)")


def other_pages(browser):
    for page, text in [("Events", "branch.created"), ("Nodes", "Durable up to"), ("Storage", "Shards of"), ("Backups", "Archive lag"), ("Budgets", "CPU cores by budget"), ("Monitoring", "Hit rate by cache tier")]:
        browser.click(page)
        browser.wait_for("main", text)


with Browser(DRIVER_PORT) as browser:
    for step in [sign_in, editor, tables_and_insights, advisor, sessions, branches, long_names, other_pages]:
        step(browser)
        assert browser.evaluate("document.querySelectorAll('img[onerror]').length") == 0, step.__name__
        assert not (errors := browser.errors()), (step.__name__, errors)
