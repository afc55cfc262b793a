"""A developer's walk through the console of `alluvium dev --tokens …`. Arguments: its URL, a token that may operate, a free port, and
the password of `postgres`.

tests/clients/console/daily.rs has made the branch `next` with another schema, and a role, an application, a table and a column whose
names are markup. That role has run a statement before and after CREATE INDEX, and now sleeps.
"""

import sys

from browser import Browser

URL, TOKEN, DRIVER_PORT, PASSWORD = sys.argv[1:]
MARKUP = "<img src=x onerror=alert(1)>"
DIALOG = "//dialog"
# WebDriver's codes of keys. RELEASE ends a modifier.
RELEASE, TAB, ENTER, CONTROL, ESCAPE, LEFT, DOWN = "\ue000", "\ue004", "\ue007", "\ue009", "\ue00c", "\ue012", "\ue015"


def sign_in(browser):
    browser.open(URL + "#editor")
    browser.type(".sign-in input", TOKEN)
    browser.click("Sign in")


def completion(browser):
    def press(keys):
        browser.act("css selector", "textarea", "value", {"text": keys})

    def offered():
        return browser.text(".completion:not([hidden]) li code").split("\n")

    def check(typed, suggestions, keys, expected):
        browser.type("textarea", typed)
        browser.until(f"{suggestions} after {typed!r}", lambda: offered()[:len(suggestions)] == suggestions)
        press(keys)
        assert (text := browser.evaluate("document.querySelector('textarea').value")) == expected, text
        assert offered() == [""]

    check("SELECT 1 WHER", ["WHERE"], ESCAPE, "SELECT 1 WHER")
    browser.type("textarea", "TABLE sh" + CONTROL + " " + RELEASE)
    browser.wait_for(".completion", "28P01")
    browser.type("[name=password]", PASSWORD)
    check("sele", ["select"], TAB, "select")
    check("TABLE sh", ["shop"], ENTER, "TABLE sh\n")
    check("TABLE shop.", ["customers", "events", "large", "orders"], DOWN + DOWN + ENTER, "TABLE shop.large")
    check('TABLE "<i', [MARKUP], TAB, f'TABLE "{MARKUP}"')
    check("SELECT jsonb_prett", ["jsonb_pretty"], TAB, "SELECT jsonb_pretty(")
    check(f'UPDATE "{MARKUP}" SET tot', ["Total"], TAB, f'UPDATE "{MARKUP}" SET "Total"')
    tail = " FROM shop.orders o, shop.customers AS c; TABLE shop.events c"
    check("SELECT " + tail + LEFT * len(tail) + "c.", ["id", "name", "fax"], DOWN + TAB, "SELECT c.name" + tail)


def table(browser):
    browser.click("Tables")
    browser.type("[type=search]", "ONERROR")
    browser.wait_for("main h2", "1 table ")
    browser.click(f"public.{MARKUP}")
    browser.wait_for("main table", f"{MARKUP}\tinteger")
    browser.wait_for("main table", 'btree ("Total")')
    browser.wait_for("main table", f'CREATE INDEX by_total ON public."{MARKUP}"')


def roles(browser):
    name, row = f"\"'{MARKUP}", "//tr[contains(., 'create databases') and contains(., 'onerror')]"

    def rows():
        return browser.evaluate("[...document.querySelectorAll('main tr')].map(row => row.textContent)")

    browser.click("Roles, databases")
    browser.click("New role")
    browser.type("dialog [name=name]", name)
    browser.act("css selector", "dialog [value=CREATEDB]", "click", {})
    browser.click("Create role", DIALOG)
    browser.wait_for("main table", name)
    browser.click("Set password", row)
    browser.type("dialog [name=newPassword]", "sesame")
    browser.click("Set password", DIALOG)
    browser.until("the password", lambda: any(name in line and "none" not in line for line in rows()))
    browser.click("New database")
    browser.type("dialog [name=name]", MARKUP)
    browser.click("Create database", DIALOG)
    browser.wait_for("main table a", MARKUP)
    browser.click("Drop", "//tr[.//a[contains(., 'onerror')]]")
    browser.type("dialog [name=confirm]", MARKUP)
    browser.click("Drop database", DIALOG)
    browser.until("the end of the database", lambda: MARKUP not in browser.text("main table a"))
    browser.click("Drop", row)
    # The request waits until the test lets it go. Meanwhile, nothing may close the dialog.
    browser.evaluate("void (window.send = fetch, window.fetch = (url, options) => url.endsWith(':drop') ? "
                     "new Promise(go => (window.go = go)).then(() => send(url, options)) : send(url, options))")
    browser.click("Drop role", DIALOG)
    escape = [{"type": kind, "value": "\ue00c"} for kind in ("keyDown", "keyUp")]
    browser.command("/actions", {"actions": [{"type": "key", "id": "keyboard", "actions": escape * 2}]})
    assert browser.evaluate("[...document.querySelectorAll('dialog[open] footer button')].map(one => one.disabled)") == [True, True]
    browser.evaluate("void (window.fetch = send, go())")
    browser.until("the end of the role", lambda: name not in browser.text("main table"))


def insights(browser):
    browser.click("Query insights")
    browser.wait_for(".thirds .card:nth-child(1)", MARKUP)
    browser.wait_for(".thirds .card:nth-child(2)", f"'\"{MARKUP}")
    browser.wait_for(".thirds .card:nth-child(4)", "postgres")
    browser.act("xpath", "//option[.='By database']", "click", {})
    browser.wait_for("main", "Active sessions by database")
    browser.act("xpath", "//option[.='By application']", "click", {})
    browser.wait_for(".legend", f"'\"{MARKUP}")
    browser.click(f'SELECT * FROM "{MARKUP}" WHERE "Total" = $1', "//section[contains(., 'Changes of plans')]")
    browser.wait_for("main h2", "changed from plan 1")
    browser.wait_for(".lines del", f'Seq Scan on "{MARKUP}"')
    browser.wait_for(".lines ins", "using by_total")
    assert "1234" not in browser.text("main .lines")
    browser.until("a mark in each chart", lambda: browser.evaluate("document.querySelectorAll('.plot .change').length == 2"))


def nodes(browser):
    browser.click("Nodes")
    browser.wait_for(".nodes td.number", " cores")
    browser.wait_for(".nodes td.number", " MiB")
    browser.wait_for("main", "Memory in use")


def schema_diff(browser):
    browser.open(URL + "#diff?branch=next")
    browser.click("Compare")
    browser.wait_for(".output", '"<b>it\'s ""x"""')
    browser.type("[type=search]", "function shop.stamp")
    assert [browser.text(side).strip() for side in ["del", "ins"]] == ["NEW.note := 'new';", "NEW.note := 'fresh';"]


with Browser(DRIVER_PORT) as browser:
    for step in [sign_in, completion, table, roles, insights, nodes, schema_diff]:
        step(browser)
        assert browser.evaluate("document.querySelectorAll('img[onerror]').length") == 0, step.__name__
        assert not (errors := browser.errors()), (step.__name__, errors)
