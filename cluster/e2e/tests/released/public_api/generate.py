#!/usr/bin/env python3
"""Extends `released.rs`: a program that uses every public item of the released crates.

    cluster/e2e/tests/released/public_api/generate.py 4699202e      # the commit of the new release

Run it once for each release. It only adds lines, so what earlier releases pinned stays. It reads rustdoc's JSON as Rust 1.95 writes
it, and keeps that in $CARGO_TARGET_DIR/public-api.
"""

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
CRATES = [f"proofline_{name}" for name in ["proto", "ledger", "proofs", "verifier", "client", "tools", "traces"]]
# rustdoc names a foreign item by the private module that defines it. Most are re-exported at the root of their crate.
FOREIGN_CRATES = {"ed25519_dalek", "prost", "serde_json", "tonic", "http", "zeroize"}
FOREIGN_PATHS = {
    "bytes::bytes::Bytes": "prost::bytes::Bytes",
    "tonic::transport::channel::Channel": "tonic::transport::Channel",
    "tonic::codegen::StdError": "tonic::codegen::StdError",
    "serde_core::ser::Serialize": "serde::Serialize",
    "bytes::buf::buf_impl::Buf": "prost::bytes::Buf",
    "bytes::buf::buf_mut::BufMut": "prost::bytes::BufMut",
    "prost::encoding::DecodeContext": "prost::encoding::DecodeContext",
    "tonic::service::interceptor::Interceptor": "tonic::service::Interceptor",
    "tonic::transport::channel::endpoint::Endpoint": "tonic::transport::Endpoint",
    "core::sync::atomic::AtomicBool": "std::sync::atomic::AtomicBool",
}
CHECKED_TRAITS = {"Clone", "Copy", "Debug", "Default", "Display", "Eq", "Error", "Hash", "Ord", "Send", "Sync", "Serialize"}
# prost derives these only while every field of a message has them, and a message may gain fields.
DERIVED_BY_FIELDS = {"Copy", "Eq", "Hash"}


class Unnamed(Exception):
    """A type that the test cannot name."""


def document(commit):
    """Returns rustdoc's JSON of each crate that the release has."""
    target = Path(os.environ.get("CARGO_TARGET_DIR", HERE.parents[4] / "target")) / "public-api"
    kept = target / commit
    if not kept.exists():
        with tempfile.TemporaryDirectory() as sources:
            archive = subprocess.run(["git", "archive", commit], cwd=HERE.parents[4], check=True, stdout=subprocess.PIPE)
            subprocess.run(["tar", "--extract", "--touch"], cwd=sources, input=archive.stdout, check=True)
            lock = Path(sources, "Cargo.lock").read_text()
            packages = [name for name in (crate.replace("_", "-") for crate in CRATES) if f'name = "{name}"' in lock]
            flags = {"RUSTC_BOOTSTRAP": "1", "RUSTDOCFLAGS": "-Z unstable-options --output-format json"}
            command = ["cargo", "doc", "--locked", "--no-deps", "--lib", "--target-dir", target]
            subprocess.run(command + [f"--package={name}" for name in packages], cwd=sources, env=os.environ | flags, check=True)
        (target / "doc").rename(kept)
    return {path.stem: json.loads(path.read_text()) for path in sorted(kept.glob("*.json"))}


def kind_of(tagged):
    """Parts one of rustdoc's enums into its tag and its content."""
    return (tagged, None) if isinstance(tagged, str) else next(iter(tagged.items()))


def identifier(name):
    return f"r#{name}" if name in {"type", "match", "ref", "in", "as", "gen", "final", "move", "use"} else name


def public_items(crate, module, path):
    """Yields each public path with its item; the item is None for one of another crate."""
    for number in module["inner"]["module"]["items"]:
        item = crate["index"][str(number)]
        name = item["name"]
        if use := item["inner"].get("use"):
            name, item = use["name"], crate["index"].get(str(use["id"]))
            if use["is_glob"]:
                yield from public_items(crate, item, path)
                continue
        yield f"{path}::{identifier(name)}", item
        if item and "module" in item["inner"]:
            yield from public_items(crate, item, f"{path}::{identifier(name)}")


class Printer:
    """Prints the types of one function or type. Each `impl Trait` among the arguments becomes a parameter."""

    def __init__(self, crate, public_paths, own_type=None):
        self.crate, self.public_paths, self.own_type = crate, public_paths, own_type
        self.parameters, self.predicates = [], []

    def declare(self, generics):
        for parameter in generics["params"]:
            kind, inner = kind_of(parameter["kind"])
            if kind == "const":
                self.parameters.append(f"const {parameter['name']}: {self.type(inner['type'])}")
            elif kind == "type" and not inner["is_synthetic"]:
                self.parameters.append(parameter["name"])
                self.predicates.append(f"{parameter['name']}: 'static + {self.bounds(inner['bounds'])}")
        for predicate in generics["where_predicates"]:
            if bound := predicate.get("bound_predicate"):
                self.predicates.append(f"{self.type(bound['type'])}: {self.bounds(bound['bounds'])}")

    def function(self, body, prefix=""):
        parameters = f"<{', '.join(self.parameters)}>" if self.parameters else ""
        predicates = ", ".join(predicate.removesuffix(" + ") for predicate in self.predicates)
        return f"const _: () = {{ {prefix}fn f{parameters}(){' where ' + predicates if predicates else ''} {{ {body} }} }};"

    def name(self, path):
        defined = self.crate["paths"].get(str(path["id"]), {"path": [path["path"]]})["path"]
        joined = "::".join(defined)
        if joined in FOREIGN_PATHS:
            return FOREIGN_PATHS[joined]
        if joined in self.public_paths:
            return self.public_paths[joined]
        if defined[0] in {"core", "alloc", "std"}:
            return f"std::{defined[1]}::{defined[-1]}"
        if defined[0] in FOREIGN_CRATES and len(defined) <= 3:
            return f"{defined[0]}::{defined[-1]}"
        raise Unnamed(joined)

    def path(self, path, nested):
        name, (kind, arguments) = self.name(path), kind_of(path["args"] or "none")
        if kind == "parenthesized":
            output = f" -> {nested(arguments['output'])}" if arguments["output"] else ""
            return f"{name}({', '.join(map(nested, arguments['inputs']))}){output}"
        if kind != "angle_bracketed":
            return name
        printed = []
        for kind, argument in map(kind_of, arguments["args"]):
            if kind == "lifetime":
                printed.append("'_" if argument == "'_" else "'static")
            else:
                printed.append(nested(argument) if kind == "type" else argument["expr"])
        for constraint in arguments["constraints"]:
            kind, binding = kind_of(constraint["binding"])
            printed.append(
                f"{constraint['name']} = {nested(binding['type'])}"
                if kind == "equality"
                else f"{constraint['name']}: {self.bounds(binding)}"
            )
        return f"{name}<{', '.join(printed)}>" if printed else name

    def bounds(self, bounds):
        printed = []
        for kind, bound in map(kind_of, bounds):
            if kind == "trait_bound":
                printed.append(("?" if bound["modifier"] == "maybe" else "") + self.path(bound["trait"], self.type))
            elif kind == "outlives":
                printed.append("'static")
        return " + ".join(printed)

    def type(self, type_, nested=None):
        kind, inner = kind_of(type_)
        nested = nested or self.type
        if kind == "resolved_path":
            return self.path(inner, nested)
        if kind in {"primitive", "generic"}:
            return self.own_type if inner == "Self" else inner
        if kind == "tuple":
            return f"({''.join(nested(member) + ',' for member in inner)})"
        if kind == "slice":
            return f"[{nested(inner)}]"
        if kind == "array":
            return f"[{nested(inner['type'])}; {inner['len']}]"
        if kind == "borrowed_ref":
            lifetime = "" if inner["lifetime"] is None else "'static "
            return f"&{lifetime}{'mut ' * inner['is_mutable']}{nested(inner['type'])}"
        if kind == "dyn_trait":
            return f"(dyn {' + '.join(self.path(bound['trait'], nested) for bound in inner['traits'])})"
        if kind == "qualified_path":
            return f"{nested(inner['self_type'])}::{inner['name']}"
        if kind == "impl_trait" and nested != self.result:
            bounds = self.bounds(inner)
            self.parameters.append(name := f"Impl{len(self.parameters)}")
            self.predicates.append(f"{name}: {bounds} + 'static")
            return name
        raise Unnamed(kind)

    def argument(self, type_):
        """Prints a type inside a function body, where the compiler infers what cannot be named."""
        try:
            return self.type(type_, self.argument)
        except Unnamed:
            return "_"

    def result(self, type_):
        try:
            return self.type(type_, self.result)
        except Unnamed:
            return "_"


class Release:
    """Turns the items of one release into lines of Rust."""

    def __init__(self, commit):
        self.crates = document(commit)
        self.items = [
            (crate, path, item)
            for name, crate in self.crates.items()
            for path, item in public_items(crate, crate["index"][str(crate["root"])], name)
        ]
        self.public_paths = {}
        for crate, path, item in self.items:
            if item and str(item["id"]) in crate["paths"]:
                self.public_paths.setdefault("::".join(crate["paths"][str(item["id"])]["path"]), path)

    def lines(self):
        for crate, path, item in self.items:
            yield f"use {path} as _;"
            kind, inner = kind_of(item["inner"]) if item else (None, None)
            if kind == "function":
                yield from self.call(Printer(crate, self.public_paths), path, item)
            elif kind in {"constant", "static"}:
                yield self.constant(Printer(crate, self.public_paths), path, inner)
            elif kind in {"struct", "enum"}:
                yield from self.shape(crate, path, item)
                yield from self.implementations(crate, path, inner)
            elif kind == "trait":
                yield from self.trait_methods(crate, path, inner)

    def constant(self, printer, path, constant):
        return printer.function(f"let _: {printer.result(constant['type'])} = {path};")

    def call(self, printer, path, item):
        function = item["inner"]["function"]
        try:
            printer.declare(function["generics"])
        except Unnamed as unnamed:
            yield f"// Not called, because a bound names {unnamed}: {path}"
            return
        signature, is_async = function["sig"], function["header"]["is_async"]
        declared = [it["name"] for it in function["generics"]["params"] if it["name"] in printer.parameters]
        arguments = ", ".join(f"any::<{printer.argument(type_)}>()" for _, type_ in signature["inputs"])
        result = printer.result(signature["output"]) if signature["output"] else "()"
        turbofish = f"::<{', '.join(declared)}>" if declared else ""
        yield printer.function(f"let _: {result} = {path}{turbofish}({arguments}){'.await' * is_async};", "async " * is_async)

    def shape(self, crate, path, item):
        """Matches every variant and field. Where users may match or build a type exhaustively, so does this."""
        kind, inner = kind_of(item["inner"])
        is_closed = not path.startswith("proofline_proto::") and "non_exhaustive" not in item["attrs"]
        printer = Printer(crate, self.public_paths)
        printer.declare(inner["generics"])
        names = ["'static" if "lifetime" in it["kind"] else it["name"] for it in inner["generics"]["params"]]
        printer.own_type = f"{path}<{', '.join(names)}>" if names else path
        variants = (
            [(path, item, inner["kind"])]
            if kind == "struct"
            else [
                (f"{path}::{variant['name']}", variant, variant["inner"]["variant"]["kind"])
                for variant in (crate["index"][str(number)] for number in inner["variants"])
            ]
        )
        for name, variant, shape in variants:
            _, shape = kind_of(shape)
            numbers = shape["fields"] if isinstance(shape, dict) else shape or []
            is_whole = None not in numbers and not (isinstance(shape, dict) and shape["has_stripped_fields"])
            fields = [crate["index"][str(number)] for number in numbers if number is not None]
            if not fields and kind == "struct" and not is_whole:
                continue
            pattern = [f"{identifier(field['name'])}: f{place}" for place, field in enumerate(fields)]
            pattern += [] if is_closed and is_whole and "non_exhaustive" not in variant["attrs"] else [".."]
            types = "".join(f" let _: &{printer.result(field['inner']['struct_field'])} = f{place};" for place, field in enumerate(fields))
            yield printer.function(f"if let {name} {{ {', '.join(pattern)} }} = any::<&{printer.own_type}>() {{{types} }}")
        if kind == "enum" and is_closed and variants and not inner["has_stripped_variants"]:
            yield printer.function(f"let ({' | '.join(name + ' { .. }' for name, _, _ in variants)}) = any::<&{printer.own_type}>();")

    def implementations(self, crate, path, type_):
        traits = set()
        checked = CHECKED_TRAITS - DERIVED_BY_FIELDS if path.startswith("proofline_proto::") else CHECKED_TRAITS
        for block in (crate["index"][str(number)]["inner"]["impl"] for number in type_["impls"]):
            if block["trait"] is None:
                yield from self.members(crate, path, block)
            elif type_["generics"]["params"] or block["is_negative"] or block["blanket_impl"]:
                continue
            elif block["trait"]["path"].split("::")[-1] in checked:
                traits.add(Printer(crate, self.public_paths).name(block["trait"]))
        if traits:
            yield f"const _: () = {{ fn f() where {path}: {' + '.join(sorted(traits))} {{}} }};"

    def members(self, crate, path, block):
        for member in (crate["index"][str(number)] for number in block["items"]):
            printer = Printer(crate, self.public_paths)
            try:
                printer.own_type = printer.type(block["for"])
                if path.endswith("Client") and path.startswith("proofline_proto::"):
                    # The bounds of tonic's transports are not ours to keep: one transport stands for all.
                    printer.own_type = f"{path}<tonic::transport::Channel>"
                    member = json.loads(json.dumps(member).replace('{"generic": "T"}', '{"generic": "tonic::transport::Channel"}'))
                else:
                    printer.declare(block["generics"])
            except Unnamed as unnamed:
                yield f"// Not called, because a bound names {unnamed}: {path}::{member['name']}"
                continue
            name = f"<{printer.own_type}>::{identifier(member['name'])}"
            kind, inner = kind_of(member["inner"])
            yield from self.call(printer, name, member) if kind == "function" else [self.constant(printer, name, inner)]

    def trait_methods(self, crate, path, trait):
        for member in (crate["index"][str(number)] for number in trait["items"]):
            printer = Printer(crate, self.public_paths, "This")
            printer.parameters.append("This")
            printer.predicates.append(f"This: {path} + 'static")
            kind, inner = kind_of(member["inner"])
            name = f"<This as {path}>::{identifier(member['name'])}"
            if kind == "function":
                yield from self.call(printer, name, member)
            elif kind == "assoc_const":
                yield self.constant(printer, name, inner)
            else:
                yield printer.function(f"let _: Option<{name}> = None;")


def main(arguments):
    if len(arguments) != 1:
        sys.exit(__doc__)
    [commit] = arguments

    header, *pinned = (HERE / "released.rs").read_text().splitlines()
    commits = dict.fromkeys([*header.split("`")[1].split()[1:], commit])
    lines = dict.fromkeys([*pinned, *Release(commit).lines()])

    header = f"// Generated by `generate.py {' '.join(commits)}`, one commit at a time. Do not edit.\n"
    (HERE / "released.rs").write_text(header + "".join(f"{line}\n" for line in lines))
    print(f"{len(lines)} lines, of which {sum(line.startswith('//') for line in lines)} name an item that is not called")


if __name__ == "__main__":
    main(sys.argv[1:])
