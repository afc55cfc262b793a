"""The container engine, Docker or podman, and the images that the cluster needs."""

import ctypes
import json
import os
import re
import resource
import shutil
import subprocess
import time
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
DOCKERFILE = REPOSITORY / "deploy/Dockerfile"
# `tests/setup` installs PostgreSQL 18 here. An older pg_dump refuses to dump Alluvium.
ORACLE_PROGRAMS = "/opt/alluvium-tests/postgresql/bin"
IMPORT_DOCKERFILE = REPOSITORY / "deploy/Dockerfile.import"
COMPOSE_FILE = REPOSITORY / "deploy/compose/compose.yaml"
CLONE_NEWNS, CLONE_NEWNET = 0x2_0000, 0x4000_0000

# For each third-party service: the program of its stand-in, and the settings of the real image that matter here.
STAND_INS = {
    "store": ("minio", ['ENTRYPOINT ["minio"]', "ENV HOME=/tmp", "ENV MINIO_UPDATE=off"]),
}
# The programs that the Dockerfile and the drills call in the build image.
BUILD_TOOLS = ["sh", "bash", "cat", "chmod", "cp", "dd", "find", "grep", "ldd", "mkdir", "od", "rm", "sleep", "touch", "xargs"]


class Skipped(Exception):
    """This machine cannot run the drills."""


class Failure(Exception):
    """A command or an expectation failed."""


def program(name):
    """The path of a program that is required."""
    found = shutil.which(name, path=ORACLE_PROGRAMS) if name.startswith(("pg", "psql")) else None
    found = found or shutil.which(name) or shutil.which(name, path="/usr/lib/postgresql/15/bin:/usr/sbin")
    if not found:
        raise Skipped(f"{name} is not installed")
    return found


def run(*command, timeout=600, environment=None):
    """The standard output of a command that must succeed."""
    command = [str(word) for word in command]
    try:
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=timeout, env=environment)
    except (subprocess.TimeoutExpired, FileNotFoundError) as error:
        raise Failure(str(error)) from error
    if done.returncode != 0:
        raise Failure(f"{' '.join(command)}: {(done.stderr or done.stdout).strip()[-2000:]}")
    return done.stdout.strip()


def succeeds(*command):
    try:
        run(*command)
    except Failure:
        return False
    return True


def wait_for(what, probe, seconds=120, interval=0.3):
    """The first true result of `probe`. Errors count as false."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            if last := probe():
                return last
        except (Failure, OSError) as error:
            last = error
        if time.monotonic() > deadline:
            raise Failure(f"timed out waiting for {what}: {last}")
        time.sleep(interval)


def run_drill(name, drill, cluster, options):
    """Runs one drill, prints its outcome, and returns whether it passed."""
    begun = time.monotonic()
    try:
        passed, outcome = True, drill(cluster, options)
    except (Failure, OSError) as error:
        passed, outcome = False, error
    print(f"{'passed' if passed else 'FAILED'}  {name}: {outcome} ({time.monotonic() - begun:.0f} s)")
    if options.logs:
        options.logs.mkdir(parents=True, exist_ok=True)
        (options.logs / f"{name}.log").write_text(cluster.logs("--timestamps"))
    elif not passed:
        print(cluster.logs("--tail", "8"))
    if not passed:
        cluster.remove()
    return passed


def unshare(namespace):
    if ctypes.CDLL(None, use_errno=True).unshare(namespace) != 0:
        raise Skipped(f"cannot create a namespace: {os.strerror(ctypes.get_errno())}")


def install(source, target):
    target.parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(source, target)


def pack(programs, root, archive):
    """Adds this machine's `programs`, their libraries and the trusted certificates to the directory `root`, and turns it into a tar file."""
    files = {"/etc/ssl/certs/ca-certificates.crt"}
    for command, path in programs.items():
        install(path, root / "bin" / command)
        # ldd fails on scripts and static programs, which need no libraries.
        files.update(re.findall(r"(/\S+) \(0x", subprocess.run(["ldd", path], capture_output=True, text=True).stdout))
    for path in files:
        install(path, root / path.lstrip("/"))
    (root / "tmp").mkdir(exist_ok=True)
    (root / "tmp").chmod(0o1777)
    run("tar", "--create", "--file", archive, "--directory", root, ".")
    shutil.rmtree(root)


class Engine:
    """Docker if its daemon answers, else podman with private storage and a private network namespace."""

    def __init__(self, directory, cleanup):
        self.directory, self.cleanup = directory, cleanup
        self.project = f"alluvium-test-{os.getpid()}"
        # The caller's settings could point the drills at a real store.
        for name in [name for name in os.environ if name.startswith(("ALLUVIUM_", "COMPOSE_", "PG"))]:
            del os.environ[name]
        if succeeds("docker", "info"):
            self.name = "docker"
        elif not shutil.which("podman"):
            raise Skipped("no container engine: no Docker daemon answers, and podman is not installed")
        elif os.geteuid() != 0:
            raise Skipped("no Docker daemon answers, and the drills need root with podman")
        else:
            self.name = "podman"
            self.configure_podman()
        has_plugin = self.name == "docker" and succeeds("docker", "compose", "version")
        compose = ["docker", "compose"] if has_plugin else [program("docker-compose")]
        self.compose = [*compose, "--project-name", self.project, "--file", COMPOSE_FILE]
        print(f"engine: {self.call('--version')}, Compose {run(*compose, 'version', '--short')}")

    def call(self, *arguments, **options):
        return run(self.name, *arguments, **options)

    def configure_podman(self):
        # Root's podman keeps the state of its name server here, whatever its storage is. Two runs at once must not share it.
        unshare(CLONE_NEWNS)
        run("mount", "--make-rprivate", "/")
        run("mount", "--mkdir", "--types", "tmpfs", "tmpfs", "/run/containers")
        # Podman's default limits can exceed the hard limits of a machine that is a container itself.
        hard = {"nofile": resource.getrlimit(resource.RLIMIT_NOFILE)[1], "nproc": resource.getrlimit(resource.RLIMIT_NPROC)[1]}
        self.limits = ["{0}={1}:{1}".format(name, limit if 0 < limit < 16384 else 16384) for name, limit in hard.items()]
        files = {
            "CONTAINERS_STORAGE_CONF": {
                "storage": {"driver": "overlay", "graphroot": f"{self.directory}/storage", "runroot": f"{self.directory}/run"},
            },
            "CONTAINERS_CONF": {
                "containers": {"default_ulimits": self.limits, "cgroups": "no-conmon", "log_driver": "k8s-file"},
                # Older versions of crun refuse hybrid cgroup hierarchies.
                "engine": {"runtime": "runc"} if shutil.which("runc") else {},
                "network": {"network_backend": "netavark", "network_config_dir": f"{self.directory}/networks"},
            },
        }
        for variable, tables in files.items():
            os.environ[variable] = str(self.directory / variable.lower())
            with open(os.environ[variable], "w") as file:
                for table, settings in tables.items():
                    print(f"[{table}]", *(f"{key} = {json.dumps(value)}" for key, value in settings.items()), sep="\n", file=file)
        self.cleanup.callback(succeeds, "umount", self.directory / "storage/overlay")
        try:
            self.call("info")
        except Failure as error:
            raise Skipped(f"podman does not work here: {error}") from error

    def start(self):
        """Makes the engine available to Compose. With podman, this process has no route to other machines afterwards."""
        if self.name == "docker":
            return
        unshare(CLONE_NEWNET)
        run(program("ip"), "link", "set", "lo", "up")
        socket = self.directory / "podman.sock"
        os.environ["DOCKER_HOST"] = f"unix://{socket}"
        # In its own process group, so that it outlives Ctrl-C and the cluster can still be removed.
        command = ["podman", "system", "service", "--time", "0", os.environ["DOCKER_HOST"]]
        service = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, process_group=0)
        self.cleanup.enter_context(service)
        self.cleanup.callback(service.terminate)
        wait_for("podman's socket", socket.exists)

    def prepare_images(self, binary, old_binary, pull):
        """Returns the names of the images `alluvium`, `old`, `build`, `store`, `postgres` and `import`."""

        def is_available(image):
            return succeeds(self.name, "image", "inspect", image) or pull and succeeds(self.name, "pull", image)

        images = {"build": re.search(r"^ARG BUILD_IMAGE=(.+)", DOCKERFILE.read_text(), re.MULTILINE)[1]}
        if not binary and not is_available(images["build"]):
            raise Skipped(f"{images['build']} is not available: pass --binary")
        services = json.loads(run(*self.compose, "config", "--format", "json"))["services"]
        for service, (name, settings) in STAND_INS.items():
            images[service] = services[service]["image"]
            if not is_available(images[service]):
                version = " ".join(run(program(name), "-v").split()[:3])
                print(f"stand-in: {images[service]} is not available; using this machine's {version}")
                images[service] = self.stand_in(service, {name: program(name)}, settings)
        images["alluvium"], images["build"] = self.build("alluvium", binary, images["build"])
        images["old"] = self.build("old", old_binary, images["build"])[0] if old_binary else images["alluvium"]
        images["postgres"] = re.search(r"^ARG POSTGRES_IMAGE=(.+)", IMPORT_DOCKERFILE.read_text(), re.MULTILINE)[1]
        if not is_available(images["postgres"]):
            print(f"stand-in: {images['postgres']} is not available; using this machine's PostgreSQL 15")
            images["postgres"] = self.postgres_stand_in()
        arguments = {"ALLUVIUM_IMAGE": images["alluvium"], "POSTGRES_IMAGE": images["postgres"]}
        images["import"] = self.build_file("import", IMPORT_DOCKERFILE, IMPORT_DOCKERFILE.parent, arguments)
        return images

    def build(self, name, binary, build_image):
        """Builds the Dockerfile, around `binary` if there is one. Returns the names of the image and of its build image."""
        context = REPOSITORY
        if binary:
            print(f"stand-in: the build image is not used; `cargo build` is replaced by a copy of {binary}")
            context = self.directory / f"{name}-context"
            (context / "deploy/packages").mkdir(parents=True)
            shutil.copy(REPOSITORY / "deploy/packages/EPSG-NOTICE", context / "deploy/packages")
            cargo = context / "cargo"
            cargo.write_text('#!/bin/sh\nmkdir -p target/release && cp /bin/alluvium target/release/\n')
            cargo.chmod(0o755)
            tools = {tool: program(tool) for tool in BUILD_TOOLS}
            build_image = self.stand_in(f"{name}-build", {**tools, "cargo": cargo, "alluvium": binary.resolve()}, [])
        return self.build_file(name, DOCKERFILE, context, {"BUILD_IMAGE": build_image}), build_image

    def build_file(self, name, dockerfile, context, arguments):
        """Builds a Dockerfile, and returns the name of the image."""
        image = self.tag(name)
        options = ["--file", dockerfile, "--tag", image, *(f"--build-arg={key}={value}" for key, value in arguments.items())]
        if self.name == "podman":
            # The OCI format has no HEALTHCHECK. Without layers, podman 4 removes the image that an empty stage names.
            layers = f"--layers={str(dockerfile == IMPORT_DOCKERFILE).lower()}"
            options += ["--format=docker", "--isolation=chroot", layers, *(f"--ulimit={limit}" for limit in self.limits)]
        self.call("build", *options, context, timeout=4 * 3600)
        return image

    def tag(self, name):
        """A name for an image that is removed at the end."""
        tag = f"localhost/{self.project}/{name}"
        self.cleanup.callback(succeeds, self.name, "rmi", tag)
        return tag

    def postgres_stand_in(self):
        """An image of this machine's PostgreSQL 15, with the role `postgres` of the published one."""
        root, home = self.directory / "postgres", Path("/usr/lib/postgresql/15")
        # The JIT provider would need LLVM. Without the provider, the server interprets all expressions.
        for tree in (home / "lib", Path("/usr/share/postgresql/15"), Path("/usr/share/zoneinfo")):
            shutil.copytree(tree, root / tree.relative_to("/"), symlinks=True, ignore=shutil.ignore_patterns("bitcode", "llvmjit*"))
        (root / "etc").mkdir()
        (root / "etc/passwd").write_text("postgres:x:999:999::/tmp:/bin/sh\n")
        # The server finds its other files relative to its own path.
        programs = {f"..{path}": path for path in (home / "bin").iterdir()}
        programs |= {"sh": program("sh"), f"..{home}/lib/libpqwalreceiver.so": home / "lib/libpqwalreceiver.so"}
        return self.stand_in("postgres", programs, [f"ENV PATH=/bin:{home}/bin"])

    def stand_in(self, name, programs, settings):
        """Imports an image that consists of this machine's `programs`, their libraries and the trusted certificates."""
        root, archive = self.directory / name, self.directory / f"{name}.tar"
        pack(programs, root, archive)
        tag = self.tag(name)
        self.call("import", *(f"--change={setting}" for setting in ["ENV PATH=/bin", *settings]), archive, tag)
        archive.unlink()
        return tag
