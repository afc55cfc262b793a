"""The three applications: how each is started, what its users do, and where the facts of the ledger are in its tables.

All three are the published packages. They get only their configuration, and run as ordinary roles that own their databases.
"""

import json
import os
import re
import secrets
import sys
import time
import urllib.error
import urllib.parse
import urllib.request
from pathlib import Path

import harness
from containers.engine import REPOSITORY, Failure, program, run, wait_for
from processes import Process

GITEA = "/opt/alluvium-tests/gitea/bin/gitea"
# The keys of indexes get a letter that only a locale sorts next to A.
ACCENTED = "Änderung"
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Application:
    """A server with an HTTP interface. A subclass has these members:

    - `name`, which is also that of its role and its database, and `gateway`, through which it connects;
    - `facts`, a query for the keys and values of the ledger, and `table`, on which migrations are tried;
    - `error_line`, which matches the lines of its output that tell of an error;
    - `launch(url)`, `probe()`, and `work(client, key)`, which does one round of a user's requests.
    """

    def __init__(self, directory, logs, timeline):
        self.directory = directory / self.name
        self.logs = logs
        self.timeline = timeline
        self.directory.mkdir()
        self.port = harness.free_port()
        self.password = secrets.token_hex(16)
        self.token = secrets.token_hex(16)
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(self.directory), "LC_ALL": "C.UTF-8"}
        self.processes = []
        # The time since which it runs on Alluvium.
        self.moved = None

    def spawn(self, *command, **variables):
        self.processes.append(Process(command, self.environment | variables, self.logs / f"{self.name}.log", self.read_line))

    def read_line(self, line):
        if self.moved and re.search(self.error_line, line):
            self.timeline.error(self.name, line)

    def start(self, url):
        self.launch(url)
        wait_for(self.name, lambda: self.probe() or True, interval=0.5)

    def prepare(self):
        """Creates what the users need, once."""

    def kill(self):
        while self.processes:
            self.processes.pop().kill()

    def call(self, method, path, body=None):
        headers = {"Authorization": f"token {self.token}", "Content-Type": "application/json"}
        request = urllib.request.Request(f"http://127.0.0.1:{self.port}{path}", None if body is None else json.dumps(body).encode(), headers, method=method)
        try:
            with OPENER.open(request, timeout=120) as answer:
                return json.loads(answer.read() or "null")
        except urllib.error.HTTPError as error:
            raise Failure(f"{method} {path}: {error.code} {error.read().decode()[:500]}") from error

    def move(self, source, cluster):
        """Follows docs/replication/move-in.md while the users go on. The application is restarted with the new address."""
        variables = {"ALLUVIUM_IMPORT_FROM": source, "ALLUVIUM_IMPORT_TO": cluster.url(self.name), "PATH": os.path.dirname(program("pg_dump"))}
        cluster.ctl("import", "--unkeyed", "full", variables=variables)
        cluster.ctl("import", "verify", variables=variables)
        cluster.ctl("import", "cutover", "--timeout", "60s", variables=variables)
        self.kill()
        self.start(cluster.url(self.name, self.name, self.password, self.gateway))
        self.moved = time.time()
        cluster.ctl("import", "finish", variables=variables)


def node_packages():
    return Path(run(REPOSITORY / "tests/clients/node/setup", "rehearsal", Path(__file__).with_name("package.json")))


class Gitea(Application):
    """A forge in Go, with XORM and lib/pq. Its users open, discuss, search and close issues."""

    name = "gitea"
    gateway = "gateway1"
    table = "issue"
    # A queue of Gitea logs an error, and then in a second line that it will try again.
    error_line = r"\[[EF]\](?! Queue .* backoff for a few seconds)|^panic"
    facts = """SELECT 'issue ' || name, CASE WHEN is_closed THEN 'closed' ELSE 'open' END FROM issue
        UNION ALL SELECT 'comment ' || split_part(content, ': ', 1), split_part(content, ': ', 2) FROM comment WHERE type = 0"""
    issues = "/api/v1/repos/rehearsal/project/issues"

    def launch(self, url):
        parts = urllib.parse.urlsplit(url)
        options = dict(urllib.parse.parse_qsl(parts.query))
        sections = {
            "database": {"DB_TYPE": "postgres", "HOST": f"{parts.hostname}:{parts.port}", "SSL_MODE": options["sslmode"]}
            | {"NAME": self.name, "USER": self.name, "PASSWD": self.password},
            "server": {"HTTP_ADDR": "127.0.0.1", "HTTP_PORT": self.port, "DISABLE_SSH": True, "OFFLINE_MODE": True},
            "security": {"INSTALL_LOCK": True},
            "indexer": {"ISSUE_INDEXER_TYPE": "db"},
            "log": {"LEVEL": "Warn"},
            "cron.update_checker": {"ENABLED": False},
        }
        lines = [f"WORK_PATH = {self.directory}", "I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true"]
        for section, settings in sections.items():
            lines += [f"[{section}]", *(f"{name} = {value}" for name, value in settings.items())]
        (self.directory / "app.ini").write_text("\n".join(lines))
        self.command = [GITEA, "--config", self.directory / "app.ini"]
        self.spawn(*self.command, "web", PGSSLROOTCERT=options.get("sslrootcert", ""))

    def probe(self):
        self.call("GET", "/api/healthz")

    def prepare(self):
        user = ["--admin", "--username", "rehearsal", "--password", self.password, "--email", "rehearsal@example.org", "--access-token"]
        self.token = re.search(r"\b[0-9a-f]{40}\b", run(*self.command, "admin", "user", "create", *user, environment=self.environment))[0]
        self.call("POST", "/api/v1/user/repos", {"name": "project", "auto_init": True, "issue_labels": "Default"})

    def work(self, client, key):
        title = f"{ACCENTED} {key}"
        issue = client.change(f"issue {title}", "open", "POST", self.issues, {"title": title, "body": key * 50, "labels": [1]})["number"]
        comment = client.change(f"comment {key}", "first", "POST", f"{self.issues}/{issue}/comments", {"body": f"{key}: first"})["id"]
        client.request("GET", f"{self.issues}?state=open&limit=5&q={key}")
        if issue % 3 == 0:
            client.change(f"comment {key}", None, "DELETE", f"{self.issues}/comments/{comment}")
        else:
            client.change(f"comment {key}", "edited", "PATCH", f"{self.issues}/comments/{comment}", {"body": f"{key}: edited"})
        if issue % 10:
            client.change(f"issue {title}", "closed", "PATCH", f"{self.issues}/{issue}", {"state": "closed"})


class Queue(Application):
    """pg-boss, a job queue in JavaScript, with node-postgres. Its users send, fetch and complete jobs."""

    name = "queue"
    gateway = "gateway2"
    table = "pgboss.job"
    error_line = r"^ERROR|Error"
    facts = """SELECT 'job ' || (data ->> 'key'), 'sent' FROM pgboss.job WHERE name = 'work'
        UNION ALL SELECT 'result ' || (data ->> 'key'), output ->> 'by' FROM pgboss.job WHERE name = 'work' AND state = 'completed'"""

    def launch(self, url):
        packages = node_packages()
        self.spawn(packages / "bin/node", Path(__file__).with_name("queue.mjs"), PACKAGES=str(packages), DATABASE_URL=url, PORT=str(self.port))

    def probe(self):
        self.call("POST", "/getQueue", ["work"])

    def prepare(self):
        self.completed = set()

    def work(self, client, key):
        client.change(f"job {key}", "sent", "POST", "/send", ["work", {"key": key}])
        for job in client.request("POST", "/fetch", ["work", {"batchSize": 2}]):
            done = job["data"]["key"]
            if done in self.completed:
                self.timeline.problem(f"queue: the job {done} was handed out after its completion")
            with client.ledger.change(self.name, f"result {done}", key):
                answer = client.request("POST", "/complete", ["work", job["id"], {"by": key}])
                if answer["affected"] != 1:
                    # The job has expired meanwhile, which is no error.
                    raise Failure("the job is no longer active")
            self.completed.add(done)


class JupyterHub(Application):
    """A server of notebooks in Python, with SQLAlchemy and psycopg2. Its administrators add, change and remove users and tokens."""

    name = "jupyterhub"
    gateway = "gateway1"
    table = "users"
    # The last line of a traceback.
    error_line = r"^\s*(\w+\.)*(\w+(Error|Exception)|errors\.\w+): "
    facts = "SELECT 'user ' || name, CASE WHEN admin THEN 'administrator' ELSE 'ordinary' END FROM users"

    def launch(self, url):
        packages = node_packages()
        public = harness.free_port()
        routes = harness.free_port()
        hub = {
            "db_url": url.replace("postgresql:", "postgresql+psycopg2:"),
            "bind_url": f"http://127.0.0.1:{public}",
            "hub_bind_url": f"http://127.0.0.1:{self.port}",
            "cookie_secret_file": str(self.directory / "cookie-secret"),
            "authenticator_class": "null",
            "log_level": "WARN",
            "services": [{"name": "rehearsal", "api_token": self.token}],
            "load_roles": [{"name": "admin", "services": ["rehearsal"]}],
        }
        proxy = {"should_start": False, "api_url": f"http://127.0.0.1:{routes}", "auth_token": self.token}
        (self.directory / "hub.json").write_text(json.dumps({"JupyterHub": hub, "ConfigurableHTTPProxy": proxy}))
        addresses = ["--ip", "127.0.0.1", "--port", public, "--api-ip", "127.0.0.1", "--api-port", routes, "--log-level", "warn"]
        self.spawn(packages / "bin/node", packages / "node_modules/.bin/configurable-http-proxy", *addresses, CONFIGPROXY_AUTH_TOKEN=self.token)
        self.spawn(sys.executable, "-m", "jupyterhub", "--config", self.directory / "hub.json")

    def probe(self):
        self.call("GET", "/hub/api/users?limit=1")

    def work(self, client, key):
        name = f"{ACCENTED.lower()}-{key}"
        path = f"/hub/api/users/{urllib.parse.quote(name)}"
        client.change(f"user {name}", "ordinary", "POST", path, {})
        client.request("POST", f"{path}/tokens", {"expires_in": 600})
        client.request("GET", "/hub/api/users?sort=-name&limit=5")
        if key.endswith(("0", "5")):
            client.change(f"user {name}", "administrator", "PATCH", path, {"admin": True})
        elif key.endswith(("1", "2", "3")):
            client.change(f"user {name}", None, "DELETE", path)


def differences(cluster, ledger, applications, length=None, **login):
    """The contradictions between the ledger and the applications' tables."""
    return [problem for each in applications for problem in ledger.differences(each.name, cluster.query(each.name, each.facts, **login), length)]
