"""Tests generated code with each supported major version of protobuf, and with the oldest supported
release.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from real_node import binary

SDK = Path(__file__).parents[1]
ROOT = SDK.parents[1]
EXAMPLE = ROOT / "examples" / "incrementor" / "python"
MATRIX = ROOT / "sdk-gen" / "tests" / "matrix"
EDITIONS = MATRIX.with_name("editions")

_USE = """
import asyncio, importlib, pathlib, sys
import google.protobuf
from google.protobuf.message import Message
from callboard.testing import TestKit
from counter import Incrementor
from gen.incrementor_pb2 import AddRequest

modules = sorted(pathlib.Path("matrix").rglob("*.py"))
assert len(modules) > 15, modules
for path in modules:
    module = importlib.import_module(".".join(path.with_suffix("").parts))
    for name, kind in vars(module).items():
        if isinstance(kind, type) and issubclass(kind, Message) and kind.__module__[:6] != "google":
            kind().MergeFromString(kind().SerializePartialToString())
            assert kind.__module__.startswith(("matrix", "callboard")), kind

from matrix import enums_pb2, proto2_pb2

assert enums_pb2.Colour.Name(1) in ("COLOUR_RED", "COLOUR_CRIMSON")
assert enums_pb2.Colour.Value("COLOUR_OLD") == enums_pb2.COLOUR_OLD == 7
assert enums_pb2.Palette.Size.keys() == ["SIZE_UNSPECIFIED", "SIZE_SMALL"]
settings = proto2_pb2.Settings(name="a")
settings.Extensions[proto2_pb2.extra] = "more"
settings.Extensions[proto2_pb2.Plugin.plugin_id] = 2
assert proto2_pb2.EXTRA_FIELD_NUMBER == 100
assert proto2_pb2.Settings.FromString(settings.SerializeToString()) == settings

from callboard.definition import descriptor_set
from callboard.protocol.google.api.annotations_pb2 import http
from google.protobuf.descriptor_pb2 import FileDescriptorSet
from matrix.routes_actor import PageDef

files = {file.name: file for file in FileDescriptorSet.FromString(descriptor_set([PageDef])).file}
rule = files["routes.proto"].service[0].method[0].options.Extensions[http]
assert rule.additional_bindings[0].get == "/v1/pages/{name}" and "google/api/http.proto" in files

try:
    from editions.explicit_pb2 import Reading
    from editions.inherited_pb2 import Outer
except ImportError as error:
    assert google.protobuf.__version__ < "5" and "needs protobuf 5.27" in str(error), error
else:
    for kind in Reading, Outer.Inner:
        sent = kind(tracked=0, untracked=0, packed=[1, 2], expanded=[1, 2])
        assert sent.SerializeToString() == bytes.fromhex("1000 22020102 28012802"), kind
        unknown = kind.FromString(bytes.fromhex("3009 3809"))
        assert unknown.open == 9 and not unknown.HasField("closed"), kind

from callboard.protocol.callboard.options.v1.options_pb2 import actor_id
from matrix.streamed_pb2 import Line, Range, route
from matrix.streams_actor import JournalActor

class Journal(JournalActor):
    async def drain(self, ctx, request):
        for number in range(request.count):
            yield Line(number=number)
    tail = export = drain

assert Journal.definition.to_proto().comments["matrix.streams.Range.key"] == "Whose lines."
*_, messages, service = FileDescriptorSet.FromString(descriptor_set([Journal.definition])).file
assert messages.message_type[0].field[0].options.Extensions[actor_id]
assert service.service[0].method[1].options.Extensions[route] == "/tail"

async def main():
    assert [line.number async for line in TestKit(Journal).ref.tail(Range(count=2))] == [0, 1]
    kit = TestKit(Incrementor)
    assert (await kit.ref.add(AddRequest(amount=2))).total == 2
    assert kit.state.additions == 1

asyncio.run(main())
print(google.protobuf.__version__)
"""

# A script that imports the modules named by its arguments, in order.
_IMPORT = """
import importlib, sys
sys.path.insert(0, "protoc")
for name in sys.argv[1:]:
    importlib.import_module(name)
"""

# Imitates an official Google proto file, but adds a type that the official module lacks.
_OFFICIAL = """
syntax = "proto3";
package google.type;
enum DayOfWeek { DAY_OF_WEEK_UNSPECIFIED = 0; MONDAY = 1; }
message Later { enum Kind { KIND_UNSPECIFIED = 0; } }
"""

# Compares the files of a descriptor set with those of the official modules.
_SAME = """
import importlib, pathlib
from google.protobuf.descriptor_pb2 import FileDescriptorProto, FileDescriptorSet
files = FileDescriptorSet.FromString(pathlib.Path("api.binpb").read_bytes()).file
assert len(files) == 3
for ours in files:
    module = importlib.import_module(ours.name.replace(".proto", "_pb2").replace("/", "."))
    theirs = FileDescriptorProto.FromString(module.DESCRIPTOR.serialized_pb)
    for file in ours, theirs:
        for option in "go_package", "objc_class_prefix", "cc_enable_arenas":
            file.options.ClearField(option)
        for fields in file.extension, *(message.field for message in file.message_type):
            for field in fields:
                field.ClearField("json_name")
    assert ours == theirs, (ours, theirs)
"""


@pytest.fixture(scope="module")
def generated(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with the counter and everything of the generator's matrix."""
    folder = tmp_path_factory.mktemp("generated")
    shutil.copytree(EXAMPLE / "gen", folder / "gen")
    shutil.copy(EXAMPLE / "counter.py", folder)
    protos = [str(path) for path in sorted(MATRIX.rglob("*.proto"))]
    command = [str(binary()), "gen", "--lang", "python", "-I", str(MATRIX)]
    subprocess.run([*command, "--out", str(folder / "matrix"), *protos], check=True)
    editions = ["-I", str(EDITIONS), "--out", str(folder / "editions"), str(EDITIONS)]
    subprocess.run([*command, *editions], check=True)
    return folder


@pytest.mark.parametrize("version", ["==5.27.0", "<6", "<7", "<8"])
def all_generated_code_runs_on_protobuf(version: str, generated: Path, tmp_path: Path) -> None:
    environment = tmp_path / "venv"
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", environment], check=True)
    python = environment / "bin" / "python"
    # Use this environment's pip for all, because installing pip into each is the slowest step.
    pip = [sys.executable, "-m", "pip", "--python", str(python), "install", "--quiet"]
    pip.append("--disable-pip-version-check")
    variables = {**os.environ}
    if version == "<8":  # a regular install, to detect files missing from the package
        # Install from a copy, because setuptools builds in place and other installs may be running.
        copy = tmp_path / "sdk"
        made = shutil.ignore_patterns("*.egg-info", "__pycache__")
        shutil.copytree(SDK / "src", copy / "src", ignore=made)
        for name in ("pyproject.toml", "README.md", "LICENSE"):
            shutil.copy(SDK / name, copy)
        subprocess.run([*pip, str(copy), f"protobuf{version}"], check=True)
    else:
        subprocess.run([*pip, "grpcio", "xxhash", f"protobuf{version}"], check=True)
        variables["PYTHONPATH"] = str(SDK / "src")
    done = subprocess.run(
        [python, "-W", "error", "-c", _USE],
        cwd=generated,
        env=variables,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr


def all_generated_code_loads_alongside_protoc_output(generated: Path) -> None:
    (generated / "protoc").mkdir()
    names = ["enums", "nested", "proto2", "scalars", "well_known"]
    protoc = [str(ROOT / "tests" / "scripts" / "protoc.sh"), f"-I{MATRIX}", "--python_out=protoc"]
    subprocess.run([*protoc, *(f"{name}.proto" for name in names)], cwd=generated, check=True)
    ours, theirs = [f"matrix.{name}_pb2" for name in names], [f"{name}_pb2" for name in names]
    subprocess.run([*protoc, f"-I{EDITIONS}", "inherited.proto"], cwd=generated, check=True)
    ours.append("editions.inherited_pb2")
    theirs.append("inherited_pb2")
    for modules in [ours + theirs, theirs + ours]:
        subprocess.run([sys.executable, "-c", _IMPORT, *modules], cwd=generated, check=True)


def all_generated_code_loads_beside_googleapis_common_protos(tmp_path: Path) -> None:
    protos = tmp_path / "protos"
    proto = protos / "google" / "type" / "dayofweek.proto"
    proto.parent.mkdir(parents=True)
    proto.write_text(_OFFICIAL)
    shutil.copy(MATRIX / "routes.proto", protos)
    command = [str(binary()), "gen", "--lang", "python", "-I", str(protos)]
    subprocess.run([*command, "--out", str(tmp_path / "ours"), str(protos)], check=True)
    package = ["--target", str(tmp_path / "official"), "googleapis-common-protos"]
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
    subprocess.run([*pip, "--no-deps", *package], check=True)
    variables = {**os.environ, "PYTHONPATH": f"{tmp_path / 'official'}{os.pathsep}{SDK / 'src'}"}
    modules = ["ours.google.type.dayofweek_pb2", "google.type.dayofweek_pb2"]
    modules += ["ours.routes_actor", "google.api.annotations_pb2", "google.api.httpbody_pb2"]
    for order in [modules, modules[::-1]]:
        program = [sys.executable, "-c", _IMPORT, *order]
        subprocess.run(program, cwd=tmp_path, env=variables, check=True)
    built_in = ROOT / "sdk-gen" / "proto"
    protoc = [str(ROOT / "tests" / "scripts" / "protoc.sh"), f"-I{built_in}", "-oapi.binpb"]
    subprocess.run([*protoc, *built_in.glob("google/api/*.proto")], cwd=tmp_path, check=True)
    subprocess.run([sys.executable, "-c", _SAME], cwd=tmp_path, env=variables, check=True)


def all_generated_code_passes_mypy_strict(generated: Path) -> None:
    command = [sys.executable, "-m", "mypy", "--strict", "--explicit-package-bases", "matrix"]
    command.append("editions")
    config = generated / "mypy.ini"
    config.write_text(
        f"[mypy]\nmypy_path = {SDK / 'src'}\n[mypy-grpc.*]\nignore_missing_imports = True\n"
    )
    done = subprocess.run(
        [*command, "--config-file", str(config)], cwd=generated, capture_output=True, text=True
    )
    assert done.returncode == 0, done.stdout
