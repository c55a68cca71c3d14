/**
 * XXH3-64 with seed 0, written from the xxHash specification. The libraries that offer this hash need a native module
 * or WebAssembly, which would limit where the SDK can run and how it can be bundled.
 */

/** The longest input, which is the longest actor key. It fits in one block, so the scramble step is not needed. */
export const INPUT_BYTES_MAX = 512;

/** The default secret of the specification. */
const SECRET_HEX =
  "b8fe6c3923a44bbe7c01812cf721ad1cded46de9839097db7240a4a4b7b3671fcb79e64eccc0e578825ad07dccff7221" +
  "b8084674f743248ee03590e6813a264c3c2852bb91c300cb88d0658b1b532ea371644897a20df94e3819ef46a9deacd8" +
  "a8fa763fe39c343ff9dcbbc7c70b4f1d8a51e04bcdb45931c89f7ec9d9787364eac5ac8334d3ebc3c581a0fffa1363eb" +
  "170ddd51b7f0da49d316552629d4689e2b16be587d47a1fc8ff8b8d17ad031ce45cb3a8f95160428afd7fbcabb4b407e";
const SECRET = new DataView(Uint8Array.from(Buffer.from(SECRET_HEX, "hex")).buffer);

const PRIME32_1 = 0x9e3779b1n;
const PRIME32_2 = 0x85ebca77n;
const PRIME32_3 = 0xc2b2ae3dn;
const PRIME64_1 = 0x9e3779b185ebca87n;
const PRIME64_2 = 0xc2b2ae3d27d4eb4fn;
const PRIME64_3 = 0x165667b19e3779f9n;
const PRIME64_4 = 0x85ebca77c2b2ae63n;
const PRIME64_5 = 0x27d4eb2f165667c5n;
const PRIME_MX1 = 0x165667919e3779f9n;
const PRIME_MX2 = 0x9fb21c651e98df25n;
const STRIPE_BYTES = 64;

// Hashing is synchronous, so all calls can share one input buffer.
const bytes = new Uint8Array(INPUT_BYTES_MAX);
const input = new DataView(bytes.buffer);
const encoder = new TextEncoder();

const u64 = (value: bigint): bigint => BigInt.asUintN(64, value);
const read32 = (view: DataView, at: number): bigint => BigInt(view.getUint32(at, true));
const read64 = (view: DataView, at: number): bigint => view.getBigUint64(at, true);
const rotateLeft = (value: bigint, bits: bigint): bigint => u64(value << bits) | (value >> (64n - bits));
const secretPair = (at: number): bigint => read64(SECRET, at) ^ read64(SECRET, at + 8);

/** Returns the hash of a text in UTF-8, or undefined if the text has more than `INPUT_BYTES_MAX` bytes. */
export function xxh3(text: string): bigint | undefined {
  const { read, written: length } = encoder.encodeInto(text, bytes);
  if (read < text.length) {
    return undefined;
  }
  if (length <= 16) {
    return length <= 3 ? upTo3(length) : length <= 8 ? upTo8(length) : upTo16(length);
  }
  const sum = length <= 128 ? upTo128 : length <= 240 ? upTo240 : oneBlock;
  return avalanche(sum(length, BigInt(length) * PRIME64_1));
}

function upTo3(length: number): bigint {
  let hash = secretPair(56);
  if (length > 0) {
    const mixed = input.getUint8(length - 1) | (length << 8) | (input.getUint8(0) << 16) | (input.getUint8(length >> 1) << 24);
    hash = BigInt(mixed >>> 0) ^ read32(SECRET, 0) ^ read32(SECRET, 4);
  }
  hash = u64((hash ^ (hash >> 33n)) * PRIME64_2);
  hash = u64((hash ^ (hash >> 29n)) * PRIME64_3);
  return hash ^ (hash >> 32n);
}

function upTo8(length: number): bigint {
  let hash = (read32(input, length - 4) | (read32(input, 0) << 32n)) ^ secretPair(8);
  hash = u64((hash ^ rotateLeft(hash, 49n) ^ rotateLeft(hash, 24n)) * PRIME_MX2);
  hash = u64((hash ^ ((hash >> 35n) + BigInt(length))) * PRIME_MX2);
  return hash ^ (hash >> 28n);
}

function upTo16(length: number): bigint {
  const low = read64(input, 0) ^ secretPair(24);
  const high = read64(input, length - 8) ^ secretPair(40);
  // Big-endian reads give `low` with its bytes swapped.
  const swapped = input.getBigUint64(0) ^ SECRET.getBigUint64(24) ^ SECRET.getBigUint64(32);
  return avalanche(BigInt(length) + swapped + high + fold(low * high));
}

function upTo128(length: number, initial: bigint): bigint {
  let sum = initial;
  for (let at = 0; 2 * at < length; at += 16) {
    sum += mix(input, at, 2 * at) + mix(input, length - at - 16, 2 * at + 16);
  }
  return sum;
}

function upTo240(length: number, initial: bigint): bigint {
  let sum = initial;
  for (let at = 0; at < 128; at += 16) {
    sum += mix(input, at, at);
  }
  sum = avalanche(sum);
  for (let at = 128; at + 16 <= length; at += 16) {
    sum += mix(input, at, at - 128 + 3);
  }
  return sum + mix(input, length - 16, 119);
}

function oneBlock(length: number, initial: bigint): bigint {
  const accumulators = new DataView(new ArrayBuffer(STRIPE_BYTES));
  const add = (at: number, value: bigint): void => accumulators.setBigUint64(at, read64(accumulators, at) + value, true);
  const addStripe = (inputAt: number, secretAt: number): void => {
    for (let at = 0; at < STRIPE_BYTES; at += 8) {
      const value = read64(input, inputAt + at);
      const keyed = value ^ read64(SECRET, secretAt + at);
      add(at ^ 8, value);
      add(at, (keyed & 0xffffffffn) * (keyed >> 32n));
    }
  };
  const primes = [PRIME32_3, PRIME64_1, PRIME64_2, PRIME64_3, PRIME64_4, PRIME32_2, PRIME64_5, PRIME32_1];
  primes.forEach((prime, index) => add(8 * index, prime));
  for (let at = 0; at + STRIPE_BYTES < length; at += STRIPE_BYTES) {
    addStripe(at, at / 8);
  }
  addStripe(length - STRIPE_BYTES, SECRET.byteLength - STRIPE_BYTES - 7);
  return [0, 16, 32, 48].reduce((sum, at) => sum + mix(accumulators, at, at + 11), initial);
}

/** Mixes 16 bytes of `view` with 16 bytes of the secret. */
function mix(view: DataView, at: number, secretAt: number): bigint {
  return fold((read64(view, at) ^ read64(SECRET, secretAt)) * (read64(view, at + 8) ^ read64(SECRET, secretAt + 8)));
}

function fold(product: bigint): bigint {
  return u64(product) ^ (product >> 64n);
}

function avalanche(sum: bigint): bigint {
  let hash = u64(sum);
  hash = u64((hash ^ (hash >> 37n)) * PRIME_MX1);
  return hash ^ (hash >> 32n);
}
