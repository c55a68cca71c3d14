"""Pydantic's JSON Schemas, loosened to match how this SDK reads and writes models."""

from typing import Any

import pydantic_core
from pydantic import BaseModel, TypeAdapter
from pydantic.json_schema import GenerateJsonSchema


class _Generator(GenerateJsonSchema):
    def emit_warning(self, kind: Any, detail: str) -> None:
        """Suppresses warnings, such as for a default that cannot be encoded as JSON."""

    def handle_invalid_for_json_schema(self, schema: Any, error_info: str) -> dict[str, Any]:
        return {}

    def model_schema(self, schema: Any) -> dict[str, Any]:
        if self.mode == "serialization" and schema["cls"].model_config.get("serialize_by_alias"):
            return {}
        json_schema = super().model_schema(schema)
        # Allow additional properties. An argument may use field names instead of aliases, and a
        # reply may be an instance of a subclass with more fields.
        if json_schema.get("additionalProperties") is False:
            del json_schema["additionalProperties"]
        return json_schema

    def ser_schema(self, schema: Any) -> dict[str, Any] | None:
        # A serializer without a return annotation can return anything, so allow any value. Pydantic
        # would assume that it returns the field's type.
        is_unknown = schema["type"].startswith("function") and "return_schema" not in schema
        return {} if is_unknown else super().ser_schema(schema)


class _AllFieldsGenerator(_Generator):
    """Generates reply schemas, in which fields with defaults are required too."""

    def field_is_required(self, field: Any, total: bool) -> bool:
        if field["type"] == "typed-dict-field":
            return super().field_is_required(field, total)
        return field.get("serialization_exclude_if") is None and not _may_be_missing(field)


def _may_be_missing(schema: Any) -> bool:
    """True if a field can hold the MISSING sentinel of Pydantic 2.12, which is not written."""
    if isinstance(schema, tuple):  # a union's choice with its label
        schema = schema[0]
    if schema["type"] == "missing-sentinel":
        return True
    if "default" in schema and schema["default"] is getattr(pydantic_core, "MISSING", object()):
        return True
    if schema["type"] == "union":
        return any(map(_may_be_missing, schema["choices"]))
    return "schema" in schema and _may_be_missing(schema["schema"])


def model_schema(model: Any, use: str, ref_template: str) -> dict[str, Any]:
    """Returns the schema of a model for use as an "argument", a "reply" or a "state"."""
    # A model that overrides `model_dump` may omit fields, with `exclude_none` for example.
    has_own_dump = getattr(model, "model_dump", BaseModel.model_dump) is not BaseModel.model_dump
    return TypeAdapter(model).json_schema(
        by_alias=use == "argument",
        ref_template=ref_template,
        schema_generator=_AllFieldsGenerator if use == "reply" and not has_own_dump else _Generator,
        mode="serialization" if use == "reply" else "validation",
    )
