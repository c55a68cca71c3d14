// Runs pstest, Google's fake of Pub/Sub, with the checks of tokens and roles that it lacks.
//
//	pubsub_server serve FOLDER OPEN_ADDRESS TLS_ADDRESS
//	pubsub_server relay FROM TO
//
// The open address behaves like an emulator. The TLS address prints each request. The relay exists to be killed, because
// pstest keeps its messages only in memory.
package main

import (
	"context"
	"crypto"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"cloud.google.com/go/iam/apiv1/iampb"
	pb "cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"cloud.google.com/go/pubsub/v2/pstest"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// The methods and permissions of each role. An account has the roles that its name contains.
var roles = map[string][]string{
	"subscriber": {"Pull", "Acknowledge", "ModifyAckDeadline", "pubsub.subscriptions.consume"},
	"publisher":  {"Publish", "pubsub.topics.publish"},
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func allows(account, action string) bool {
	for role, actions := range roles {
		if strings.Contains(account, role) && slices.Contains(actions, action) {
			return true
		}
	}
	return false
}

type guard struct {
	iampb.UnimplementedIAMPolicyServer
	key             *rsa.PublicKey
	exactlyOnceAcks atomic.Int32
}

// account returns the issuer of the request's self-signed token, or "" if the token is not valid.
func (g *guard) account(ctx context.Context) string {
	header := strings.Join(metadata.ValueFromIncomingContext(ctx, "authorization"), "")
	token, isBearer := strings.CutPrefix(header, "Bearer ")
	parts := strings.Split(token, ".")
	if !isBearer || len(parts) != 3 {
		return ""
	}
	decode := base64.RawURLEncoding.DecodeString
	digest := sha256.Sum256([]byte(parts[0] + "." + parts[1]))
	var claims struct {
		Iss, Aud, Scope string
		Exp             int64
	}
	if rsa.VerifyPKCS1v15(g.key, crypto.SHA256, digest[:], must(decode(parts[2]))) != nil ||
		json.Unmarshal(must(decode(parts[1])), &claims) != nil || claims.Exp < time.Now().Unix() ||
		claims.Aud != "https://pubsub.googleapis.com/" && claims.Scope != "https://www.googleapis.com/auth/pubsub" {
		return ""
	}
	return claims.Iss
}

func (g *guard) TestIamPermissions(ctx context.Context, request *iampb.TestIamPermissionsRequest) (*iampb.TestIamPermissionsResponse, error) {
	fmt.Println("TestIamPermissions", path.Base(request.Resource))
	denied := func(permission string) bool { return !allows(g.account(ctx), permission) }
	return &iampb.TestIamPermissionsResponse{Permissions: slices.DeleteFunc(request.Permissions, denied)}, nil
}

func (g *guard) intercept(ctx context.Context, request any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	account, method := g.account(ctx), path.Base(info.FullMethod)
	if account == "" {
		return nil, status.Error(codes.Unauthenticated, "the token is not valid")
	}
	if method != "TestIamPermissions" && !allows(account, method) {
		return nil, status.Error(codes.PermissionDenied, "the account has no role for "+method)
	}
	if it, ok := request.(interface{ GetSubscription() string }); ok {
		fmt.Println(method, path.Base(it.GetSubscription()))
	}
	if ack, ok := request.(*pb.AcknowledgeRequest); ok && strings.HasSuffix(ack.Subscription, "exactlyonce") {
		switch g.exactlyOnceAcks.Add(1) {
		case 1:
			return nil, ackFailure(ack.AckIds[0], "PERMANENT_FAILURE_INVALID_ACK_ID")
		case 2:
			return nil, ackFailure(ack.AckIds[0], "TRANSIENT_FAILURE_UNORDERED_ACK_ID")
		}
	}
	if pull, ok := request.(*pb.PullRequest); ok && strings.HasSuffix(pull.Subscription, "longpoll") {
		return longPoll(ctx, pull, next)
	}
	return next(ctx, request)
}

// longPoll waits for messages until the request's deadline. Pstest alone gives up after half a second.
func longPoll(ctx context.Context, pull *pb.PullRequest, next grpc.UnaryHandler) (any, error) {
	for {
		reply, err := next(ctx, pull)
		if err != nil || len(reply.(*pb.PullResponse).ReceivedMessages) > 0 {
			return reply, err
		}
	}
}

func ackFailure(id, cause string) error {
	info := &errdetails.ErrorInfo{Reason: "EXACTLY_ONCE_ACKID_FAILURE", Metadata: map[string]string{id: cause}}
	return must(status.New(codes.InvalidArgument, "some acknowledgements failed").WithDetails(info)).Err()
}

func serve(folder, open, secure string) {
	pstest.SetMinAckDeadline(time.Second)
	fake := pstest.NewServerWithAddress(open)
	g := &guard{key: must(x509.ParsePKCS1PublicKey(must(os.ReadFile(folder + "/account.der"))))}
	tls := must(credentials.NewServerTLSFromFile(folder+"/server.pem", folder+"/server.key"))
	server := grpc.NewServer(grpc.Creds(tls), grpc.UnaryInterceptor(g.intercept))
	pb.RegisterPublisherServer(server, &fake.GServer)
	pb.RegisterSubscriberServer(server, &fake.GServer)
	iampb.RegisterIAMPolicyServer(server, g)
	panic(server.Serve(must(net.Listen("tcp", secure))))
}

func relay(from, to string) {
	pipe := func(a, b net.Conn) {
		defer a.Close()
		_, _ = io.Copy(a, b)
	}
	for listener := must(net.Listen("tcp", from)); ; {
		client, server := must(listener.Accept()), must(net.Dial("tcp", to))
		go pipe(client, server)
		go pipe(server, client)
	}
}

func main() {
	if os.Args[1] == "relay" {
		relay(os.Args[2], os.Args[3])
	} else {
		serve(os.Args[2], os.Args[3], os.Args[4])
	}
}
