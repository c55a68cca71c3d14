/**
 * Writes protobuf fields into a buffer that many messages share. The `BinaryWriter` of protobuf-es allocates an
 * `ArrayBuffer` for each message, which costs more than encoding a small one.
 */

const BUFFER_BYTES = 64 * 1_024;
/** The space for a tag and a varint. */
const FIELD_BYTES_MAX = 15;
/** Up to this length, a loop copies a string faster than a call into the runtime. */
const SHORT_STRING = 48;
const LENGTH_DELIMITED = 2;

/** Encodes one message at a time, from `start` to `finish`. */
export class FieldWriter {
  #buffer = Buffer.alloc(0);
  #start = 0;
  #position = 0;
  /** The offsets within the message at which the unfinished nested messages begin. */
  readonly #open: number[] = [];

  /** Starts a message, and drops an unfinished one. */
  start(): this {
    if (this.#position !== this.#start) {
      this.#position = this.#start;
      this.#open.length = 0;
    }
    return this;
  }

  /** Returns the message. Its bytes are never overwritten. */
  finish(): Buffer {
    const message = this.#buffer.subarray(this.#start, this.#position);
    this.#start = this.#position;
    return message;
  }

  /** Starts a nested message. */
  begin(field: number): this {
    this.#header(field, 0);
    this.#open.push(this.#position - this.#start);
    return this;
  }

  /** Ends a nested message, and fills in its length. */
  end(): this {
    this.#reserve(FIELD_BYTES_MAX);
    const body = this.#start + (this.#open.pop() as number);
    const length = this.#position - body;
    if (length > 0x7f) {
      // `begin` left only one byte for the length.
      this.#buffer.copyWithin(body + Math.floor((31 - Math.clz32(length)) / 7), body, this.#position);
    }
    this.#position = body - 1;
    this.#varint(length);
    this.#position += length;
    return this;
  }

  /** Writes an int64, uint64 or bool. */
  integer(field: number, value: bigint): this {
    this.#reserve(FIELD_BYTES_MAX);
    this.#varint(field << 3);
    let rest = BigInt.asUintN(64, value);
    for (; rest > 0x7fffffffn; rest >>= 7n) {
      this.#buffer[this.#position++] = Number(rest & 0x7fn) | 0x80;
    }
    this.#varint(Number(rest));
    return this;
  }

  bytes(field: number, value: Uint8Array): this {
    this.#header(field, value.length);
    this.#buffer.set(value, this.#position);
    this.#position += value.length;
    return this;
  }

  string(field: number, value: string): this {
    if (value.length <= SHORT_STRING) {
      const offset = this.#position - this.#start;
      this.#header(field, value.length);
      const buffer = this.#buffer;
      let position = this.#position;
      let allBits = 0;
      for (let index = 0; index < value.length; index += 1) {
        allBits |= buffer[position++] = value.charCodeAt(index);
      }
      if (allBits <= 0x7f) {
        this.#position = position;
        return this;
      }
      this.#position = this.#start + offset;
    }
    return this.bytes(field, Buffer.from(value));
  }

  #header(field: number, length: number): void {
    this.#reserve(FIELD_BYTES_MAX + length);
    this.#varint((field << 3) | LENGTH_DELIMITED);
    this.#varint(length);
  }

  #varint(value: number): void {
    let rest = value;
    for (; rest > 0x7f; rest >>>= 7) {
      this.#buffer[this.#position++] = (rest & 0x7f) | 0x80;
    }
    this.#buffer[this.#position++] = rest;
  }

  #reserve(bytes: number): void {
    if (this.#position + bytes > this.#buffer.length) {
      const next = Buffer.allocUnsafe(2 * (this.#position - this.#start) + bytes + BUFFER_BYTES);
      this.#position = this.#buffer.copy(next, 0, this.#start, this.#position);
      this.#start = 0;
      this.#buffer = next;
    }
  }
}
