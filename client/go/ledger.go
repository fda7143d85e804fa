package main

// The connection: the profile, mutual TLS, and retries over the nodes.

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/BurntSushi/toml"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

const (
	attemptTimeout = 10 * time.Second
	retryTimeout   = time.Minute
	retryDelay     = 100 * time.Millisecond
)

// profile is the part of a collector's profile that this program needs.
type profile struct {
	Endpoints []string
	TLS       struct{ Roots, Certificate, Key string }
	Collector struct{ ID, Key, Tenant string }
}

type ledger struct {
	nodes       []*grpc.ClientConn // the first is the one that answered last
	newestLog   int
	collectorID string
	tenant      string
	key         ed25519.PrivateKey
}

func connect(path string) (*ledger, error) {
	var p profile
	if _, err := toml.DecodeFile(path, &p); err != nil {
		return nil, err
	}
	if p.Collector.ID == "" || len(p.Endpoints) == 0 {
		return nil, fmt.Errorf("%s is not the profile of a collector", path)
	}
	resolve := func(name string) string {
		if filepath.IsAbs(name) {
			return name
		}
		return filepath.Join(filepath.Dir(path), name)
	}

	key, err := readKey(resolve(p.Collector.Key))
	if err != nil {
		return nil, err
	}
	certificate, err := tls.LoadX509KeyPair(resolve(p.TLS.Certificate), resolve(p.TLS.Key))
	if err != nil {
		return nil, err
	}
	roots, err := os.ReadFile(resolve(p.TLS.Roots))
	if err != nil {
		return nil, err
	}
	config := &tls.Config{Certificates: []tls.Certificate{certificate}, RootCAs: x509.NewCertPool()}
	if !config.RootCAs.AppendCertsFromPEM(roots) {
		return nil, fmt.Errorf("%s has no certificate", p.TLS.Roots)
	}

	l := &ledger{collectorID: p.Collector.ID, tenant: p.Collector.Tenant, key: key}
	security := grpc.WithTransportCredentials(credentials.NewTLS(config))
	for _, endpoint := range p.Endpoints {
		node, err := grpc.NewClient(strings.TrimPrefix(endpoint, "https://"), security)
		if err != nil {
			return nil, err
		}
		l.nodes = append(l.nodes, node)
	}
	return l, nil
}

func readKey(path string) (ed25519.PrivateKey, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if block, _ := pem.Decode(text); block != nil {
		parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
		if key, ok := parsed.(ed25519.PrivateKey); err == nil && ok {
			return key, nil
		}
	}
	return nil, fmt.Errorf("%s is not an unencrypted Ed25519 key", path)
}

// Invoke sends the same request to one node after another, until it gets a response or a final
// refusal. With it, a ledger can stand in for the connection of a generated client.
func (l *ledger) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	ctx = metadata.AppendToOutgoingContext(ctx, "proofline-newest-log", strconv.Itoa(l.newestLog))

	for deadline := time.Now().Add(retryTimeout); ; {
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		err := l.nodes[0].Invoke(attempt, method, request, response, options...)
		cancel()

		delay, isRetryable := retryAfter(err)
		if !isRetryable || time.Now().After(deadline) {
			return err
		}
		time.Sleep(delay)
		l.nodes = append(l.nodes[1:], l.nodes[0])
	}
}

func (l *ledger) NewStream(ctx context.Context, stream *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	return l.nodes[0].NewStream(ctx, stream, method, options...)
}

func retryAfter(err error) (time.Duration, bool) {
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.RetryInfo); ok {
			return max(retryDelay, info.RetryDelay.AsDuration()), true
		}
	}
	return retryDelay, status.Code(err) == codes.Unavailable || status.Code(err) == codes.DeadlineExceeded
}

// reason returns the reason of a refusal, such as EPOCH_FENCED.
func reason(err error) string {
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok {
			return info.Reason
		}
	}
	return ""
}
