export const value = undefinedName;
