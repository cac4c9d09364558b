"""``pveha schema``: print the JSON Schemas, for editors and for programs that read our files."""

import argparse
import json

lazy from pytest_pveha.inventory import json_schema
lazy from pytest_pveha.judge.schema import verdict_schema


def add(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = commands.add_parser(
        "schema",
        help="print a JSON Schema",
        description="Prints the JSON Schema (2020-12) of the inventory, for editors, or of verdict.json, for programs.",
    )
    parser.add_argument("what", choices=("inventory", "verdict"), help="the file that the schema describes")
    parser.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    schema = json_schema() if options.what == "inventory" else verdict_schema()
    print(json.dumps(schema, indent=2, ensure_ascii=False))
    return 0
