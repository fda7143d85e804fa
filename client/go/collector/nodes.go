package collector

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const (
	// The first attempt is short, so that a frozen node does not use up the deadline. A large
	// request gets more time, and each timeout doubles it.
	attemptTimeout  = 2 * time.Second
	timePerByte     = 5 * time.Microsecond
	timeoutScaleMax = 16

	backoffFirst     = 50 * time.Millisecond
	backoffMax       = time.Second
	missingLogRounds = 30
	responseBytesMax = 64 << 20

	// The nodes show it to operators, with the newest apply version that this release knows.
	userAgent = "proofline-go/0.8.0-dev (apply 8)"
)

var (
	// gRPC reports a connection that breaks during a call with any of these.
	retryableCodes = []codes.Code{
		codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.Internal, codes.Unknown,
	}
	// These concern one node, which may lag or have a bad disk.
	retryableReasons = []string{"STORE_FAULT", "PAYLOAD_STORE_FAULT", "BEYOND_CHECKPOINT"}

	// A call's timeout leaves its connection open, so only a ping finds one that has gone silent.
	// gRPC allows no shorter interval. On a slow link, a ping waits for seconds behind an upload.
	pings = keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 15 * time.Second, PermitWithoutStream: true}
)

// nodes is a gRPC connection with retries and failover. Every node forwards writes to the leader,
// so finding the leader means finding a node that responds. Every request is idempotent.
type nodes struct {
	conns       []*grpc.ClientConn
	renewal     renewal
	preferred   atomic.Uint64
	newestLog   atomic.Uint64
	lastFailure atomic.Pointer[RefusedError] // nil after a success
}

// beforeRetry is a call option that ends the retries by returning an error.
type beforeRetry struct {
	grpc.EmptyCallOption
	check func() error
}

func dial(p *profile) (*nodes, error) {
	reconnect := grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: 20 * time.Second}
	reconnect.Backoff.BaseDelay, reconnect.Backoff.MaxDelay = backoffFirst, backoffMax

	n := &nodes{renewal: renewal{profile: p}}
	for _, endpoint := range p.Endpoints {
		address, security, err := p.transport(endpoint)
		if err != nil {
			return nil, errors.Join(err, n.close())
		}
		conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(security),
			grpc.WithConnectParams(reconnect), grpc.WithKeepaliveParams(pings), grpc.WithNoProxy(), grpc.WithUserAgent(userAgent))
		if err != nil {
			return nil, errors.Join(err, n.close())
		}
		n.conns = append(n.conns, conn)
	}
	return n, nil
}

// Invoke sends a request to one node after another, until it gets a response or a final refusal.
func (n *nodes) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	ctx = metadata.AppendToOutgoingContext(ctx, "proofline-newest-log", fmt.Sprint(n.newestLog.Load()))
	timeout := attemptTimeout + time.Duration(proto.Size(request.(proto.Message)))*timePerByte
	if poll, ok := request.(interface{ GetWaitMs() uint32 }); ok {
		timeout += time.Duration(poll.GetWaitMs()) * time.Millisecond
	}
	timeoutMax := timeoutScaleMax * timeout

	for attempts, pause := 1, backoffFirst; ctx.Err() == nil; attempts++ {
		n.renewal.keep(ctx, n.conns)
		turn := n.preferred.Load()
		attempt, cancel := context.WithTimeout(ctx, timeout)
		err := n.conns[turn%uint64(len(n.conns))].Invoke(attempt, method, request, response, grpc.MaxCallRecvMsgSize(responseBytesMax))
		cancel()
		if err == nil {
			n.lastFailure.Store(nil)
			return nil
		}
		if ctx.Err() != nil {
			break
		}

		refusal, delay, isRetryable := parseRefusal(status.Convert(err))
		if !isRetryable || refusal.Reason == "LOG_NOT_HERE" && attempts > missingLogRounds*len(n.conns) {
			return refusal
		}
		n.lastFailure.Store(refusal)
		n.renewal.isExpired.CompareAndSwap(false, refusal.Reason == certificateExpired)
		n.preferred.CompareAndSwap(turn, turn+1) // Calls that fail at the same node move on once.

		if refusal.Code == codes.DeadlineExceeded {
			timeout = min(2*timeout, timeoutMax)
		}
		if attempts%len(n.conns) == 0 {
			delay, pause = max(delay, pause), min(2*pause, backoffMax)
		}
		sleep(ctx, delay)

		for _, option := range options {
			if hook, ok := option.(beforeRetry); ok {
				if err := hook.check(); err != nil {
					return err
				}
			}
		}
	}
	return n.interruption(ctx)
}

func (n *nodes) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, errors.ErrUnsupported
}

// interruption says why a context has ended, and what the nodes last had to say.
func (n *nodes) interruption(ctx context.Context) error {
	if last := n.lastFailure.Load(); last != nil {
		return fmt.Errorf("%w (last failure: %v)", context.Cause(ctx), last)
	}
	return context.Cause(ctx)
}

func (n *nodes) close() (err error) {
	for _, conn := range n.conns {
		err = errors.Join(err, conn.Close())
	}
	return err
}

func parseRefusal(s *status.Status) (refusal *RefusedError, delay time.Duration, isRetryable bool) {
	refusal = &RefusedError{Code: s.Code(), Reason: s.Code().String(), Message: s.Message()}
	for _, detail := range s.Details() {
		switch detail := detail.(type) {
		case *errdetails.ErrorInfo:
			refusal.Reason, refusal.Metadata = detail.Reason, detail.Metadata
		case *errdetails.RetryInfo:
			delay, isRetryable = detail.RetryDelay.AsDuration(), true
		}
	}
	return refusal, delay, isRetryable || slices.Contains(retryableCodes, s.Code()) ||
		hasReason(refusal, retryableReasons...)
}

func hasReason(err error, reasons ...string) bool {
	refusal, ok := errors.AsType[*RefusedError](err)
	return ok && slices.Contains(reasons, refusal.Reason)
}

func sleep(ctx context.Context, delay time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(delay):
	}
}
