package callboard

import (
	"context"
	"iter"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/encoding/protojson"

	"callboard.invalid/callboard/internal/backoff"
	"callboard.invalid/callboard/pb/gatewayv1"
)

// Published confirms that a message was published.
type Published struct {
	RequestID string
	Types     int // the number of actor types that subscribe to the channel
}

// Publish publishes a message to a channel. It is retried like a call.
func (c *Client) Publish(ctx context.Context, channel string, message any, opts ...Option) (Published, error) {
	out, err := c.prepare(ctx, ActorID{}, channel, message, opts, requestOptions)
	if err != nil {
		return Published{}, err
	}
	request := &gatewayv1.PublishRequest{System: out.system, Channel: channel, RequestId: out.requestID, Metadata: out.metadata}
	request.Message = &gatewayv1.PublishRequest_Payload{Payload: out.message()}
	var response *gatewayv1.PublishResponse
	retrier := c.newRetrier(ctx, out.timeout, out.requestID)
	err = retrier.run(func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		request.CreatedAtMs, request.AgeMs, request.TimeoutMs = retrier.times()
		response, err = gatewayv1.NewGatewayServiceClient(conn).Publish(ctx, request)
		return err
	})
	return Published{out.requestID, int(response.GetTypes())}, err
}

// message returns the payload of a channel message, which always has a value.
func (out *outgoing) message() *Payload {
	if out.payload == nil {
		return &Payload{ContentType: mediaJSON, Data: []byte("null")}
	}
	return out.payload
}

// Event is an item of a subscription: [Subscribed], [Message] or [Missed].
type Event interface{ isEvent() }

// Subscribed is the first event. The subscription receives the messages that are published after it.
type Subscribed struct{}

// Missed marks a place where messages were lost, because the subscriber was too slow or disconnected for too long.
type Missed struct {
	Count uint64 // 0 if unknown
}

// Message is a message from a channel. Read its payload with [Decode].
type Message struct {
	Channel     string
	ID          string // stays the same if the message is delivered again
	Payload     *Payload
	Metadata    map[string]string
	Source      ActorID // zero if a client published the message
	PublishedAt time.Time
}

func (Subscribed) isEvent() {}
func (Missed) isEvent()     {}
func (Message) isEvent()    {}

// Subscribe returns an iterator over the events of channels. It resumes after a broken connection. It ends with an
// error when ctx ends or a node rejects the subscription.
func (c *Client) Subscribe(ctx context.Context, channels ...string) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		s := subscription{
			yield:   yield,
			request: &gatewayv1.SubscribeRequest{System: c.dialer.config.System, Channels: channels, AsJsonText: true},
		}
		for {
			s.accepted = false
			failure := c.attempt(ctx, s.receive)
			if failure == nil {
				return
			}
			tokenExpired := s.accepted && failure.is("UNAUTHENTICATED") && c.dialer.config.TokenFunc != nil
			// A proxy that resets an open stream causes a bare INTERNAL.
			resumable := failure.Retry != RetryNever || tokenExpired || s.accepted && failure.Code == codes.Internal
			if resumable && backoff.Sleep(ctx, max(s.backoff.Next(backoff.ReconnectMax), failure.RetryAfter)) {
				c.dialer.config.Logger.Debug("resuming a subscription", "error", failure)
				continue
			}
			if ctx.Err() != nil {
				failure = contextError(ctx, nil)
			}
			yield(nil, failure)
			return
		}
	}
}

type subscription struct {
	request   *gatewayv1.SubscribeRequest
	yield     func(Event, error) bool
	backoff   backoff.Backoff
	accepted  bool // the current stream was confirmed
	announced bool // Subscribed was yielded
}

// receive yields the events of one stream. It returns nil if the caller leaves its loop.
func (s *subscription) receive(ctx context.Context, conn *grpc.ClientConn) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := gatewayv1.NewGatewayServiceClient(conn).Subscribe(ctx, s.request)
	for more := true; more && err == nil; {
		var response *gatewayv1.SubscribeResponse
		response, err = stream.Recv()
		switch item := response.GetItem().(type) {
		case *gatewayv1.SubscribeResponse_Subscribed:
			more = s.announced || s.yield(Subscribed{}, nil)
			s.request.ResumeToken, s.accepted, s.announced = item.Subscribed.ResumeToken, true, true
		case *gatewayv1.SubscribeResponse_Missed:
			more = s.yield(Missed{item.Missed.Messages}, nil)
		case *gatewayv1.SubscribeResponse_Message:
			s.request.ResumeToken, s.backoff = item.Message.ResumeToken, backoff.Backoff{}
			more = s.yield(newMessage(item.Message), nil)
		}
	}
	return err
}

func newMessage(m *gatewayv1.ChannelMessage) Message {
	payload := m.GetPayload()
	switch body := m.Body.(type) {
	case *gatewayv1.ChannelMessage_JsonText:
		payload = &Payload{ContentType: mediaJSON, Data: []byte(body.JsonText)}
	case *gatewayv1.ChannelMessage_Json: // from an older node
		data, _ := protojson.Marshal(body.Json) // after an error, Decode rejects the empty data
		payload = &Payload{ContentType: mediaJSON, Data: data}
	}
	return Message{m.Channel, m.Id, payload, m.Metadata, actorID(m.Source), time.UnixMilli(m.PublishedAtMs)}
}
