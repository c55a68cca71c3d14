// Encodes and reads protobuf messages by field number, so that the application needs no generated code.

const varint = (number) => (number < 128 ? [number] : [(number % 128) + 128, ...varint(number >> 7)]);

/** Encodes an object from field numbers to integers, strings, messages, or arrays of those. */
export function encode(message) {
  const parts = Object.entries(message).flatMap(([field, values]) =>
    [values].flat().map((value) => {
      if (typeof value === "number") return Buffer.from([field << 3, ...varint(value)]);
      const data = typeof value === "string" ? Buffer.from(value) : encode(value);
      return Buffer.concat([Buffer.from([(field << 3) | 2, ...varint(data.length)]), data]);
    }),
  );
  return Buffer.concat(parts);
}

/** Returns all values at a path of field numbers. */
export function all(bytes, field, ...inner) {
  const found = [];
  let at = 0;
  const number = () => (bytes[at] < 128 ? bytes[at++] : bytes[at++] - 128 + number() * 128);
  while (at < bytes.length) {
    const [tag, size] = [number(), number()];
    const value = tag & 7 ? bytes.subarray(at, (at += size)) : size;
    if (tag >> 3 === field) found.push(...(inner.length > 0 ? all(value, ...inner) : [value]));
  }
  return found;
}

export const text = (bytes, ...path) => String(all(bytes, ...path)[0] ?? "");
