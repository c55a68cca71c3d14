/** Runs actors in unit tests with a simulated clock, without a server or a network. */
package io.callboard.sdk.testkit;
