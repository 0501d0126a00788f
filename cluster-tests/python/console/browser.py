"""Nodes with consoles, and a person who uses one."""

import contextlib
import functools
import os

import pytest
from playwright.sync_api import expect, sync_playwright

from harness import ROOT
from harness.cluster import SPARE_NODES, Cluster
from harness.processes import run
from harness.s3 import ROOT_KEYS
from harness.tools import install_folder, tool

WAIT_MS = 30_000
VIEWS = (("dark", 390), ("light", 1280))
FURTHER_PICTURES = (("light", 390), ("dark", 1280))
TABS_MAX = 400
# The key that brings the focus nearer to an element, or to the menu or details that hide it.
NEXT_KEY = """element => {
    if (!element.isConnected) return "replaced";
    let next = element;
    for (let inner = element, outer; (outer = inner.parentElement); inner = outer) {
        if (outer.matches("[popover]") && !outer.checkVisibility()) next = outer.previousElementSibling;
        if (outer.matches("details:not([open])") && !inner.matches("summary")) next = outer.firstElementChild;
    }
    if (next === document.activeElement) return next === element ? "arrived" : "Enter";
    const isPassed = next.compareDocumentPosition(document.activeElement) & Node.DOCUMENT_POSITION_FOLLOWING;
    return isPassed ? "Shift+Tab" : "Tab";
}"""


@functools.cache
def axe():
    """The script of axe-core, which the console's lints install."""
    with install_folder("console") as folder:
        script = folder / "node_modules/axe-core/axe.min.js"
        if not script.exists():
            tool("npm")
            run(ROOT / "console/lint/run")
        return script.read_text()


class ConsoleCluster(Cluster):
    def __init__(self, ashlar, **options):
        self.chromium = tool("chromium")
        super().__init__(ashlar, encrypted=True, **options)
        self.console_port = self.free_ports(self.size + SPARE_NODES)

    def node_settings(self, number):
        return f'console_listen = "127.0.0.1:{self.console_port + number}"\n'

    def console(self, node=0):
        return f"http://127.0.0.1:{self.console_port + node}/"

    @contextlib.contextmanager
    def person(self, keys=ROOT_KEYS, base=None):
        with sync_playwright() as driver:
            only_local = "--host-resolver-rules=MAP *.example.net 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"
            browser = driver.chromium.launch(executable_path=self.chromium, args=[only_local])
            page = browser.new_context(base_url=base or self.console(), ignore_https_errors=True).new_page()
            page.context.grant_permissions(["clipboard-read", "clipboard-write"])
            person, faults = Person(page), []
            page.on("pageerror", lambda error: faults.append(error.message))
            # Playwright starts to intercept file choosers some time after the first listener is added.
            page.on("filechooser", lambda _: None)
            try:
                page.goto("./")
                if keys:
                    person.sign_in(keys)
                yield person
            except (Exception, pytest.fail.Exception):
                print(page.url, page.inner_text("body")[:2000], faults)
                raise
            assert faults + person.flaws == []


class Person:
    """Uses only the keyboard."""

    def __init__(self, page):
        self.page, self.flaws = page, []

    def sign_in(self, keys, sees="Skip to content"):
        self.submit("Sign in", {"Access key": keys[0], "Secret key": keys[1]}, sees=sees)

    def sees(self, text, timeout=WAIT_MS):
        expect(self.page.locator("body")).to_contain_text(text, timeout=timeout, use_inner_text=True)
        self.loaded()

    def loaded(self):
        self.page.wait_for_selector("body:not(.loading):not(:has(.loading))", state="attached")
        self.page.wait_for_load_state()

    def open(self, link):
        """Returns the response with the page, which follows that with its frame."""
        with self.page.expect_response(lambda response: "x-page" in response.request.headers) as answer:
            self.page.goto(link)
        self.loaded()
        return answer.value

    def reach(self, locator):
        """Presses Tab until the element has the focus, and opens the menus and details around it."""
        for _ in range(TABS_MAX):
            # A refresh replaces the elements of a live part.
            element = locator.element_handle(timeout=WAIT_MS)
            for _ in range(TABS_MAX):
                if (key := element.evaluate(NEXT_KEY)) in ("arrived", "replaced"):
                    break
                self.page.keyboard.press(key)
            if key != "replaced":
                break
        assert key == "arrived", f"the keyboard does not reach {locator}"

    def scope(self, row=None):
        """The open dialog, or else the table row with this text, or else the page."""
        dialog = self.page.locator("dialog[open]")
        return dialog if dialog.count() else self.page.locator("tr", has_text=row).first if row else self.page

    def control(self, role, name, row=None, exact=True):
        return self.scope(row).get_by_role(role, name=name, exact=exact, include_hidden=True).first

    def press(self, name, row=None):
        self.reach(self.control("button", name, row))
        self.page.keyboard.press("Enter")

    def follow(self, *names, exact=True):
        for name in names:
            self.reach(self.control("link", name, exact=exact))
            with self.page.expect_navigation():
                self.page.keyboard.press("Enter")
            self.loaded()

    def fill(self, fields):
        """True and False are for boxes."""
        for label, value in fields.items():
            self.reach(field := self.scope().get_by_label(label, exact=True))
            if isinstance(value, bool):
                if field.is_checked() != value:
                    self.page.keyboard.press("Space")
            elif field.evaluate("field => field.tagName") == "SELECT":
                steps = field.evaluate(
                    "(field, to) => [...field].findIndex(of => of.value === to) - field.selectedIndex", value
                )
                for _ in range(abs(steps)):
                    self.page.keyboard.press("ArrowDown" if steps > 0 else "ArrowUp")
                expect(field).to_have_value(value)
            else:
                field.fill(value)

    def ask(self, name, row=None):
        """Opens the dialog of a button, or the next dialog."""
        self.page.evaluate("document.querySelector('dialog')?.classList.add('earlier')")
        self.press(name, row)
        self.page.wait_for_selector("dialog[open]:not(.earlier)", timeout=WAIT_MS)

    def close(self):
        """Closes a dialog, and waits for the reload if it has changed something."""
        has_changed = self.page.locator("dialog [data-changed]").count()
        with self.page.expect_navigation() if has_changed else contextlib.nullcontext():
            self.page.keyboard.press("Escape")
        expect(self.page.locator("dialog")).to_have_count(0)
        self.loaded()

    def command(self):
        self.reach(self.scope().locator(".equivalent button").first)
        return self.scope().locator(".command").first.inner_text()

    def submit(self, name, fields=None, sees=None, row=None):
        """Opens the button's dialog if it has one, and sends the form. Without `sees` it waits for the next page."""
        opens = "button => button.ariaHasPopup || button.name === 'ask' || button.form?.matches('.selection')"
        if self.control("button", name, row).evaluate(opens):
            self.ask(name, row)
            button = self.page.locator("dialog .buttons .primary")
        else:
            button = self.control("button", name, row)
        self.fill(fields or {})
        self.reach(button)
        with contextlib.nullcontext() if sees else self.page.expect_navigation():
            self.page.keyboard.press("Enter")
        if sees:
            self.sees(sees)
        self.loaded()

    def choose(self, label, path):
        """Chooses files for an upload."""
        self.reach(self.page.get_by_label(label))
        with self.page.expect_file_chooser() as chooser:
            self.page.keyboard.press("Enter")
        chooser.value.set_files(path)

    def select(self, *names):
        self.fill({f"Select {name}": True for name in names})

    def download(self, control):
        self.reach(control)
        with self.page.expect_download() as download:
            self.page.keyboard.press("Enter")
        return download.value.path()

    def post(self, change, form=None):
        """Sends a form as the page's script would."""
        token = self.page.evaluate("localStorage['token /']")
        return self.page.request.post(change, form=form, headers={"x-token": token})

    def rows(self):
        return self.page.locator("td .entry").all_inner_texts()

    def inspect(self, name):
        """Checks the page with axe-core, narrow and dark, then wide and light."""
        page = self.page
        expect(page.locator("[aria-busy]")).to_have_count(0, timeout=WAIT_MS)
        page.evaluate(axe())
        folder = os.environ.get("ASHLAR_SCREENSHOTS")
        for scheme, width in FURTHER_PICTURES * bool(folder) + VIEWS:
            page.emulate_media(color_scheme=scheme)
            page.set_viewport_size({"width": width, "height": 720})
            found = page.evaluate("axe.run({preload: false}).then(result => result.violations)")
            serious = [rule for rule in found if rule["impact"] in ("serious", "critical")]
            self.flaws += [(name, scheme, rule["id"], rule["nodes"][0]["html"]) for rule in serious]
            parts = "[document.documentElement, ...document.querySelectorAll('.scroll, dialog')]"
            if page.evaluate(f"{parts}.some(part => part.scrollWidth > part.clientWidth + 1)"):
                self.flaws.append((name, f"wider than {width} px"))
            if folder:
                has_dialog = page.locator("dialog").count()
                page.screenshot(path=f"{folder}/{name}-{scheme}-{width}.png", full_page=not has_dialog, caret="initial")
