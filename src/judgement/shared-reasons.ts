// Groups nodes that have failed for the same reason, so that a message quotes that reason once.

/** Reasons that differ only in the name of their node count as the same. Each group has the words of its first item. */
export const groupByReason = <T extends { readonly name: string; readonly why: string }>(
  failures: readonly T[],
): readonly { readonly items: readonly T[]; readonly why: string }[] =>
  [...Map.groupBy(failures, ({ name, why }) => why.replaceAll(name, ''))].map(([shared, items]) => ({
    items,
    why: items[0]?.why ?? shared,
  }))
