using System.Buffers.Binary;
using System.Net.Http.Headers;
using System.Text;

namespace Callboard;

/// <summary>Encodes a delayed call for GatewayService.Invoke, because the HTTP/JSON API has no delays. The numbers are those of gateway.proto.</summary>
internal static class GrpcWeb
{
    public const string InvokePath = "/callboard.gateway.v1.GatewayService/Invoke";
    public const string ContentType = "application/grpc-web+proto";

    private const int FrameHeadBytes = 5;
    private const byte MessageFrame = 0;
    private const byte TrailersFrame = 0x80;
    private const int AsyncMode = 2;

    public static byte[] DelayedCall(ActorId id, Invocation call, CallOptions options)
    {
        var due = options.IsDelayed ? new TellOptions { Delay = options.Delay, At = options.At } : throw new ArgumentException("Set Delay or At.");
        var (delayMs, dueAtMs) = (due.DelayMs, due.DueAtMs);
        var request = new ProtoMessage()
            .With(1, new ProtoMessage().With(1, id.System).With(2, id.Type).With(3, id.Key))
            .With(2, call.Action)
            .With(12, call.Argument.ValueKind == JsonValueKind.Undefined ? null : call.Argument.GetRawText())
            .With(5, options.IdempotencyKey)
            .With(7, Times.Milliseconds(options.Timeout!.Value))
            .With(9, AsyncMode)
            // With 0, the node would make the call at once and create no schedule.
            .With(options.At is null ? 10 : 11, Math.Max(1, options.At is null ? delayMs : dueAtMs));
        foreach (var (name, value) in options.Metadata?.AsEnumerable() ?? [])
        {
            request.With(8, new ProtoMessage().With(1, name).With(2, value));
        }
        byte[] frame = [MessageFrame, 0, 0, 0, 0, .. request.ToBytes()];
        BinaryPrimitives.WriteInt32BigEndian(frame.AsSpan(1), frame.Length - FrameHeadBytes);
        return frame;
    }

    public static string ScheduleName(byte[] body) => ProtoMessage.Parse(Frame(body, MessageFrame) ?? []).Text(6);

    /// <summary>The status is in the headers if the response has no message, and otherwise in the body's last frame.</summary>
    public static void ThrowIfFailed(HttpResponseHeaders headers, byte[] body, string node)
    {
        var trailers = Encoding.ASCII.GetString(Frame(body, TrailersFrame) ?? []).Split("\r\n").Select(line => line.Split(':', 2));
        string? Field(string name) => headers.TryGetValues(name, out var values)
            ? values.First()
            : trailers.FirstOrDefault(it => it is [var key, _] && key == name)?[1].Trim();

        try
        {
            if (Field("grpc-status") == "0" && ScheduleName(body) != "")
            {
                return;
            }
            if (Field("grpc-status-details-bin") is { } details)
            {
                throw ReadStatus(ProtoMessage.Parse(Convert.FromBase64String(details.PadRight((details.Length + 3) / 4 * 4, '=')))).ToException();
            }
        }
        catch (Exception error) when (error is FormatException or IOException)
        {
            // The response comes from something else, such as a load balancer.
        }
        var message = $"{node} did not confirm the delayed call (gRPC status {Field("grpc-status") ?? "missing"}: {Field("grpc-message")}). "
            + "Check that it is a node's gateway address, and that every proxy in between passes gRPC-Web.";
        var temporary = Field("grpc-status") == $"{(int)ErrorCode.Unavailable}";
        throw new CallboardException("BAD_RESPONSE", message, temporary ? ErrorCode.Unavailable : ErrorCode.Unknown) { Retryable = temporary };
    }

    /// <summary>Reads a google.rpc.Status.</summary>
    private static Failure ReadStatus(ProtoMessage status)
    {
        ProtoMessage? Detail(string name) =>
            status.Messages(3).FirstOrDefault(it => it.Text(1) == $"type.googleapis.com/google.rpc.{name}")?.Messages(2).FirstOrDefault();

        var (info, pause) = (Detail("ErrorInfo") ?? new(), Detail("RetryInfo")?.Messages(1).FirstOrDefault() ?? new());
        var metadata = info.Messages(3).ToDictionary(it => it.Text(1), it => it.Text(2));
        return RpcStatus.ToFailure((int)status.Integer(1), status.Text(2), info.Text(1), metadata, (pause.Integer(1) * 1000) + (pause.Integer(2) / 1_000_000));
    }

    private static byte[]? Frame(ReadOnlySpan<byte> body, byte kind)
    {
        while (body.Length >= FrameHeadBytes && BinaryPrimitives.ReadUInt32BigEndian(body[1..]) is var length && length <= body.Length - FrameHeadBytes)
        {
            if (body[0] == kind)
            {
                return body.Slice(FrameHeadBytes, (int)length).ToArray();
            }
            body = body[(FrameHeadBytes + (int)length)..];
        }
        return null;
    }
}
