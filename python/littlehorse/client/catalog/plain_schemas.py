"""Simplifies a schema for assistants: some providers of models refuse references, null and keywords of our own."""

from __future__ import annotations

from littlehorse._values.converter.json_schema import BOUNDS, INTEGER, PATTERNS, STREAMED, Schema

_FORMATS: dict[str, Schema] = {
    "byte": {"contentEncoding": "base64"},
    "day-duration": {"description": "a duration such as PT90S or P1DT12H"},
    "decimal": {"description": "a decimal number such as 9.90"},
    "run-id": {"description": "id of a run"},
    "time-of-day": {"description": "a time of day such as 14:30:00"},
}
_EXPANSIONS_MAX = 200
"""Number of references that are replaced by their definitions. Classes that use each other could make millions."""


def plain_schema(root: Schema) -> Schema:
    """Returns a simpler schema that describes the values of `root` as closely as the common keywords allow."""
    return _Simplifier(root).plain(root, ())


class _Simplifier:
    def __init__(self, root: Schema) -> None:
        self._root, self._expansions = root, 0

    def plain(self, schema: Schema, outer: tuple[str, ...]) -> Schema:
        """Simplifies a part of the schema. `outer` has the names of the definitions around it, to stop at recursion."""
        own = {key: it for key, it in schema.items() if not key.startswith(("x-", "$")) and key != "propertyNames"}
        if own.get("default", 0) is None:
            del own["default"]
        if schema.get(STREAMED):
            return {"type": "string", "description": "base64, or the content of a file that was uploaded over HTTP"}
        if "$ref" in schema:
            name = schema["$ref"].removeprefix("#/$defs/")
            definition, self._expansions = self._root["$defs"][name], self._expansions + 1
            if name in outer or self._expansions > _EXPANSIONS_MAX:
                return {"type": definition.get("type", "object"), "description": f"a {name}", **own}
            return self.plain(definition, (*outer, name)) | own
        if "anyOf" in schema:
            members = [self.plain(each, outer) for each in own.pop("anyOf") if each.get("type") != "null"]
            return (members[0] if len(members) == 1 else {"anyOf": members}) | own
        if "properties" in own:
            properties = own["properties"]
            own["properties"] = {name: self.plain(each, outer) for name, each in properties.items()}
            own["required"] = [name for name in own.get("required", ()) if not _allows_null(properties[name])]
        if "prefixItems" in own:
            own["prefixItems"] = [self.plain(each, outer) for each in own["prefixItems"]]
        for keyword in ("items", "additionalProperties"):
            if isinstance(own.get(keyword), dict):
                own[keyword] = self.plain(own[keyword], outer)
        if own.get("type") == "integer":
            # The bounds that every 64-bit integer has would tell an assistant nothing.
            return {key: it for key, it in own.items() if key == "type" or INTEGER.get(key, ()) != it}
        return _plain_text(own, schema.get(BOUNDS, {})) if own.get("format") in PATTERNS else own


def _plain_text(schema: Schema, bounds: Schema) -> Schema:
    """Replaces a format that JSON Schema does not define by words."""
    plain = _FORMATS.get(schema["format"], {}) | {k: it for k, it in schema.items() if k not in ("format", "pattern")}
    notes = [plain.get("description", ""), *(f"{keyword} {bound}" for keyword, bound in bounds.items())]
    return plain | {"description": ", ".join(notes)} if bounds else plain


def _allows_null(schema: Schema) -> bool:
    return {"type": "null"} in schema.get("anyOf", ())
