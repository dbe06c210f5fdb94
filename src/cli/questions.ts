// Tracks kdr's questions at the terminal, for the programs that share the terminal with them.

export const questions = { isOpen: false, answered: 0 }
