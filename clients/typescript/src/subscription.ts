/** Lets a program enter its loop over a subscription again. */

type Items<T> = AsyncGenerator<T, void, undefined>;

/**
 * A plain generator stays ended once a loop over it is left. With this one, the next loop starts a new consumer, which gets
 * the item that the last loop did not finish. Only a call of `return` or `throw` ends it for good.
 */
export function restartable<T>(start: () => Items<T>): Items<T> {
  let items = start();
  let isClosed = false;
  const close = () => {
    isClosed = true;
    return items;
  };
  async function* loop(): Items<T> {
    const own = items;
    try {
      yield* own;
    } finally {
      items = isClosed || items !== own ? items : start();
    }
  }
  return Object.assign(loop(), {
    next: () => items.next(),
    return: () => close().return(),
    throw: (error: unknown) => close().throw(error),
    [Symbol.asyncIterator]: loop,
  });
}
