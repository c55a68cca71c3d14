/**
 * Preserves protobuf fields from a newer schema version. A message that is modified in place keeps them anyway; this
 * module handles messages that an action replaced.
 */
import type { DescField, DescMessage, Message } from "@bufbuild/protobuf";
import type { ReflectMessage } from "@bufbuild/protobuf/reflect";
import { isReflectMessage, reflect } from "@bufbuild/protobuf/reflect";

/** Copies the unknown fields of `before` into the message `now` that replaced it. */
export function carryUnknownFields(schema: DescMessage, before: Message, now: Message): void {
  carry(reflect(schema, before), reflect(schema, now));
}

function carry(before: ReflectMessage, now: ReflectMessage): void {
  const unknown = before.getUnknown();
  if (unknown !== undefined && unknown.length > 0 && (now.getUnknown() ?? []).length === 0) {
    now.setUnknown(unknown);
  }
  for (const field of now.fields) {
    if (now.isSet(field) && before.isSet(field)) {
      carryField(field, before, now);
    }
  }
}

function carryField(field: DescField, before: ReflectMessage, now: ReflectMessage): void {
  if (field.fieldKind === "message") {
    carry(before.get(field), now.get(field));
  } else if (field.fieldKind === "map" && field.mapKind === "message") {
    const old = before.get(field);
    for (const [key, value] of now.get(field)) {
      const earlier = old.get(key);
      if (isReflectMessage(value) && isReflectMessage(earlier)) {
        carry(earlier, value);
      }
    }
  }
}
