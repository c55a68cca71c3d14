/** Runs in a worker thread, so it does not block the host's event loop. */
export default function countPrimes(below: number): number {
  const divided = new Uint8Array(below);
  let found = 0;
  for (let number = 2; number < below; number += 1) {
    found += divided[number] === 0 ? 1 : 0;
    for (let multiple = number * number; multiple < below; multiple += number) {
      divided[multiple] = 1;
    }
  }
  return found;
}
