package collector

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/mod/sumdb/note"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "proofline.example/proofline.git/client/go/proofline/v1"
)

const origin = "ledger.example/agents"

var (
	session     = Session{ID: "run-42", Agent: "billing-01", Subject: "00u1"}
	testKey     = ed25519.NewKeyFromSeed(make([]byte, 32))
	errNoLeader = status.Error(codes.Unavailable, "no leader")
)

// A fault stands in for a request's handler, which it may call.
type fault func(request any, handle func() (any, error)) (any, error)

// fakeLedger checks positions as a node does, and has no proofs. It rejects the annotation "bad".
type fakeLedger struct {
	pb.UnimplementedControlServer
	pb.UnimplementedIngestServer
	pb.UnimplementedPayloadsServer
	t       *testing.T
	profile string

	mu         sync.Mutex
	fault      fault
	epoch      uint64
	head       *pb.LaneHead
	signatures map[[2]uint64][]byte
	receipts   map[[2]uint64]*pb.AppendResponse
	events     []*pb.Event
	content    map[uint64]string
}

func startLedger(t *testing.T) *fakeLedger {
	t.Parallel()
	dir := t.TempDir()
	l := &fakeLedger{
		t: t, profile: filepath.Join(dir, "profile.toml"), head: &pb.LaneHead{Digest: make([]byte, 32)},
		signatures: map[[2]uint64][]byte{}, receipts: map[[2]uint64]*pb.AppendResponse{}, content: map[uint64]string{},
	}

	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	server := grpc.NewServer(grpc.UnaryInterceptor(l.intercept), grpc.WaitForHandlers(true))
	pb.RegisterControlServer(server, l)
	pb.RegisterIngestServer(server, l)
	pb.RegisterPayloadsServer(server, l)
	go server.Serve(listener)
	t.Cleanup(server.Stop)

	_, logKey, err := note.GenerateKey(rand.Reader, origin)
	wantError(t, err, nil)
	const profile = "origin = %q\nendpoints = ['http://%s', 'http://%[2]s']\npolicy = 'policy'\n" +
		"[collector]\nid = 'gateway'\nkey = 'key'\ntenant = 'acme'\n"
	for name, text := range map[string][]byte{
		"key":          pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(testKey))}),
		"policy":       fmt.Appendf(nil, "log %s\nquorum none\n", logKey),
		"profile.toml": fmt.Appendf(nil, profile, origin, listener.Addr()),
	} {
		wantError(t, os.WriteFile(filepath.Join(dir, name), text, 0o600), nil)
	}
	return l
}

func (l *fakeLedger) open() *Collector {
	c := must(Open(l.profile, &Options{SkipVerification: true}))
	l.t.Cleanup(func() { c.Close(ended()) })
	return c
}

func (l *fakeLedger) inject(fault fault) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.fault = fault
}

// recorded names each event: its annotation, "intent", or the status of an outcome.
func (l *fakeLedger) recorded() (names []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, event := range l.events {
		switch body := event.Body.(type) {
		case *pb.Event_Annotation:
			names = append(names, body.Annotation.Value)
		case *pb.Event_ActionOutcome:
			names = append(names, body.ActionOutcome.Status.String())
		default:
			names = append(names, "intent")
		}
	}
	return names
}

func (l *fakeLedger) wantRecorded(want ...string) {
	l.t.Helper()
	if got := l.recorded(); !slices.Equal(got, want) {
		l.t.Errorf("the log has %v, want %v", got, want)
	}
}

func (l *fakeLedger) intercept(
	ctx context.Context, request any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler,
) (any, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r, ok := request.(*pb.AppendRequest); ok {
		at := [2]uint64{r.Batch.Epoch, r.Batch.Sequence}
		if known := l.signatures[at]; known != nil && !bytes.Equal(known, r.Batch.Signature) {
			l.t.Errorf("position %v was signed twice", at)
		}
		l.signatures[at] = r.Batch.Signature
	}

	if l.fault == nil {
		return handler(ctx, request)
	}
	return l.fault(request, func() (any, error) { return handler(ctx, request) })
}

func (l *fakeLedger) OpenLane(context.Context, *pb.OpenLaneRequest) (*pb.OpenLaneResponse, error) {
	l.epoch++
	return &pb.OpenLaneResponse{Epoch: l.epoch, Last: l.head}, nil
}

func (l *fakeLedger) Append(_ context.Context, request *pb.AppendRequest) (*pb.AppendResponse, error) {
	batch := request.Batch
	at := [2]uint64{batch.Epoch, batch.Sequence}
	switch {
	case l.receipts[at] != nil:
		return l.receipts[at], nil
	case batch.Epoch != l.epoch:
		return nil, refuse("EPOCH_FENCED").Err()
	case !bytes.Equal(batch.Previous, l.head.Digest):
		l.t.Errorf("position %v breaks the chain", at)
	}

	response := &pb.AppendResponse{Epoch: batch.Epoch, Sequence: batch.Sequence, FirstIndex: uint64(len(l.events))}
	for _, encoded := range batch.Events {
		event, receipt := new(pb.Event), &pb.EventReceipt{Verdict: pb.Verdict_VERDICT_ALLOW}
		if proto.Unmarshal(encoded, event) != nil || event.GetAnnotation().GetValue() == "bad" {
			receipt = &pb.EventReceipt{Rejection: pb.RejectionReason_REJECTION_REASON_MALFORMED}
		}
		l.events, response.Events = append(l.events, event), append(response.Events, receipt)
	}

	_, digest := signer{testKey, "gateway", 0}.signBatch(position{origin, batch.Epoch, batch.Sequence, batch.Previous}, batch.Events)
	l.head, l.receipts[at] = &pb.LaneHead{Epoch: batch.Epoch, Sequence: batch.Sequence, Digest: digest}, response
	return response, nil
}

func (l *fakeLedger) GetCollectorHead(context.Context, *pb.GetCollectorHeadRequest) (*pb.GetCollectorHeadResponse, error) {
	return &pb.GetCollectorHeadResponse{ApplyVersion: 7, Registration: &pb.RegisterCollector{TenantId: "acme"}}, nil
}

func (l *fakeLedger) GetRules(context.Context, *pb.GetRulesRequest) (*pb.GetRulesResponse, error) {
	return &pb.GetRulesResponse{ApplyVersion: 6}, nil
}

func (l *fakeLedger) GetSessionBinding(context.Context, *pb.GetSessionBindingRequest) (*pb.GetSessionBindingResponse, error) {
	return &pb.GetSessionBindingResponse{}, nil
}

func (l *fakeLedger) PutPayloads(_ context.Context, request *pb.PutPayloadsRequest) (*pb.PutPayloadsResponse, error) {
	response := new(pb.PutPayloadsResponse)
	for _, payload := range request.Payloads {
		own := new(pb.PayloadStatus)
		if reason, ok := bytes.CutPrefix(payload.Content, []byte("refuse ")); ok {
			own.Code, own.Details = int32(codes.FailedPrecondition), must(proto.Marshal(refuse(string(reason)).Proto()))
		} else {
			l.content[payload.Index] = string(payload.Content)
		}
		response.Statuses = append(response.Statuses, own)
	}
	return response, nil
}

func refuse(reason string) *status.Status {
	return must(status.New(codes.FailedPrecondition, "refused").WithDetails(&errdetails.ErrorInfo{Reason: reason}))
}

func outage(any, func() (any, error)) (any, error) { return nil, errNoLeader }

func annotation(value string) *pb.Event {
	return session.Event(&pb.Annotation{Key: "note", Value: value})
}

func ended() context.Context {
	ctx, cancel := context.WithDeadline(context.Background(), time.Time{})
	defer cancel()
	return ctx
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func errorOf[T any](_ T, err error) error { return err }

func wantError(t testing.TB, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got the error %v, want %v", got, want)
	}
}
