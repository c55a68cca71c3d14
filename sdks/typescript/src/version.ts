/** The SDK's name and versions, as sent to nodes. */

/** The SDK's name in Hello. */
export const SDK_NAME = "callboard-typescript";
/** The SDK's version, the same as in package.json. */
export const SDK_VERSION = "0.3.0";
/** The host protocol version that the SDK announces. */
export const PROTOCOL = { major: 1, minor: 5 } as const;
