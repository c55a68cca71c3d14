/**
 * Reads the CALLBOARD_* environment variables.
 */

/**
 * Returns the value of an environment variable, or undefined if it is unset or blank. Strips white space and quotes
 * that env files leave in values: `docker --env-file` keeps the quotes, and a shell keeps the carriage return of a
 * Windows file.
 */
export function variable(name: string): string | undefined {
  const value = (process.env[name] ?? "").trim();
  return (/^(?:"[^"]*"|'[^']*')$/.test(value) ? value.slice(1, -1).trim() : value) || undefined;
}

/**
 * Returns the value of a numeric variable, or undefined if it is unset or blank.
 *
 * @throws TypeError if the value is invalid.
 */
export function wholeNumber(name: string, min: number, max: number): number | undefined {
  const text = variable(name);
  if (text === undefined) {
    return undefined;
  }
  const value = Number(text);
  if (!/^\+?\d+$/.test(text) || value < min || value > max) {
    throw new TypeError(`${name} must be a whole number from ${min} to ${max}, not ${JSON.stringify(text)}.`);
  }
  return value;
}

/**
 * Returns the value of a variable that turns a feature on or off, or undefined if it is unset or blank.
 *
 * @throws TypeError if the value is invalid.
 */
export function onOrOff(name: string): boolean | undefined {
  const text = variable(name);
  if (text === undefined) {
    return undefined;
  }
  const isOn = /^(?:on|true|1|yes)$/i.test(text);
  if (!isOn && !/^(?:off|false|0|no)$/i.test(text)) {
    throw new TypeError(`${name} must be on or off (or true, false, 1, 0, yes or no), not ${JSON.stringify(text)}.`);
  }
  return isOn;
}
