namespace Callboard;

/// <summary>Converts delays, times and timeouts to the milliseconds that a node accepts.</summary>
internal static class Times
{
    /// <summary>The last millisecond of the year 9999.</summary>
    private const long DueAtMsMax = 253_402_300_799_999;

    private static readonly TimeSpan DelayMax = TimeSpan.FromDays(100 * 366);
    private static readonly TimeSpan TimeoutMax = TimeSpan.FromHours(24);
    private static readonly TimeSpan Infinite = System.Threading.Timeout.InfiniteTimeSpan;

    /// <summary>Rounds up, so that nothing runs early. A negative time counts as 0.</summary>
    public static long Milliseconds(TimeSpan time) => time.Ticks <= 0 ? 0 : ((time.Ticks - 1) / TimeSpan.TicksPerMillisecond) + 1;

    /// <summary>An infinite delay is rejected instead of ignored, because a computed delay of -1 ms has the same value.</summary>
    public static long DelayMs(TimeSpan? delay) => delay == Infinite || delay > DelayMax
        ? throw new ArgumentOutOfRangeException(nameof(delay), delay,
            "A delay must be finite and at most 100 years. For a call that never happens, omit the call or use CancelTimer.")
        : Milliseconds(delay ?? TimeSpan.Zero);

    public static long DueAtMs(DateTimeOffset? at) => Math.Min(Milliseconds(at - DateTimeOffset.UnixEpoch ?? TimeSpan.Zero), DueAtMsMax);

    /// <summary>Limits a timeout to the longest that a node accepts.</summary>
    public static TimeSpan Timeout(TimeSpan timeout) => timeout switch
    {
        _ when timeout == Infinite || timeout > TimeoutMax => TimeoutMax,
        { Ticks: > 0 } => timeout,
        _ => throw new ArgumentOutOfRangeException(nameof(timeout), timeout, "A timeout must be positive or Timeout.InfiniteTimeSpan."),
    };

    public static long RetryAfterMs(TimeSpan pause) => pause == Infinite ? uint.MaxValue : Math.Min(Milliseconds(pause), uint.MaxValue);
}
