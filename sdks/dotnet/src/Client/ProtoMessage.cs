using System.Text;

namespace Callboard;

/// <summary>A protobuf message as a list of fields. It supports only integers, strings and nested messages.</summary>
internal sealed class ProtoMessage
{
    private const int Varint = 0;
    private const int Delimited = 2;

    private readonly List<(int Number, long Integer, byte[]? Bytes)> _fields = [];

    /// <summary>Throws <see cref="FormatException"/> or <see cref="IOException"/> if the bytes are not such a message.</summary>
    public static ProtoMessage Parse(byte[] bytes)
    {
        var message = new ProtoMessage();
        // BinaryReader's 7-bit integers are protobuf's varints.
        using var reader = new BinaryReader(new MemoryStream(bytes));
        while (reader.BaseStream.Position < bytes.Length)
        {
            var (tag, value) = (reader.Read7BitEncodedInt(), reader.Read7BitEncodedInt64());
            message._fields.Add((tag & 7) switch
            {
                Varint => (tag >> 3, value, null),
                Delimited when value >= 0 && value <= bytes.Length - reader.BaseStream.Position => (tag >> 3, 0, reader.ReadBytes((int)value)),
                _ => throw new FormatException("The protobuf message is malformed."),
            });
        }
        return message;
    }

    public ProtoMessage With(int number, long value) => Append((number, value, null));

    public ProtoMessage With(int number, string? text) => text is null ? this : Append((number, 0, Encoding.UTF8.GetBytes(text)));

    public ProtoMessage With(int number, ProtoMessage message) => Append((number, 0, message.ToBytes()));

    public long Integer(int number) => _fields.LastOrDefault(it => it.Number == number).Integer;

    public string Text(int number) => Encoding.UTF8.GetString(_fields.LastOrDefault(it => it.Number == number).Bytes ?? []);

    public IEnumerable<ProtoMessage> Messages(int number) => _fields.Where(it => it.Number == number).Select(it => Parse(it.Bytes ?? []));

    public byte[] ToBytes()
    {
        using var stream = new MemoryStream();
        using var writer = new BinaryWriter(stream);
        foreach (var (number, integer, bytes) in _fields)
        {
            writer.Write7BitEncodedInt((number << 3) | (bytes is null ? Varint : Delimited));
            writer.Write7BitEncodedInt64(bytes?.Length ?? integer);
            writer.Write(bytes ?? []);
        }
        return stream.ToArray();
    }

    private ProtoMessage Append((int, long, byte[]?) field)
    {
        _fields.Add(field);
        return this;
    }
}
