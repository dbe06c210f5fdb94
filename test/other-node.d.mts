export const otherNode: (major: number) => string | null
