/** How many items at the start of a list pass `test`. No item that passes may follow one that fails. */
export function countLeading<T>(items: readonly T[], test: (item: T, at: number) => boolean): number {
  let low = 0;
  let high = items.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (test(items[middle] as T, middle)) low = middle + 1;
    else high = middle;
  }
  return low;
}
