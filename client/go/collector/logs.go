package collector

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/metadata"

	"proofline.example/proofline.git/client/go/internal/trust"
	pb "proofline.example/proofline.git/client/go/proofline/v1"
)

// logs follows a ledger from log to log. A successor counts only if the policy file names it, or
// the last entry under a trusted checkpoint of its predecessor does. No node's word is enough.
type logs struct {
	profile *profile
	nodes   *nodes
	policy  atomic.Pointer[trust.Policy]
	trusted atomic.Pointer[trust.Checkpoint] // a cache: the entries of a batch share a checkpoint

	mu   sync.Mutex
	ends []*pb.LogSummary // proven since the policy file was written
}

// origin returns the name of the newest log, for which batches are signed.
func (l *logs) origin() string {
	origin, _ := l.policy.Load().Newest()
	return origin
}

// reload reads the policy file, and follows the ends that are known or listed.
func (l *logs) reload(listed ...*pb.LogSummary) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	text, err := l.profile.read(l.profile.Policy)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	policy, err := trust.ParsePolicy(string(text), l.profile.Origin)
	if err != nil {
		return fmt.Errorf("%w: %s: %w", ErrConfig, l.profile.Policy, err)
	}

	var ends []*pb.LogSummary
	for _, log := range append(l.ends, listed...) {
		if origin, _ := policy.Newest(); log.Origin == origin && log.End != nil {
			if policy, err = policy.Follow(log); err != nil {
				return err
			}
			ends = append(ends, log)
		}
	}

	origin, number := policy.Newest()
	if origin == "" {
		return fmt.Errorf("%w: %s has no log key for %s", ErrConfig, l.profile.Policy, l.profile.Origin)
	}
	l.ends = ends
	l.nodes.newestLog.Store(number)
	l.policy.Store(policy)
	l.trusted.Store(nil)
	return nil
}

// follow moves on from a log for which a node has returned LOG_ENDED.
func (l *logs) follow(ctx context.Context, ended string) error {
	problem := fmt.Errorf("%w: a node says that %s has ended, but none proves it", ErrProofUndecided, ended)
	for range l.nodes.conns {
		listed, err := pb.NewLogsClient(l.nodes).ListLogs(ctx, &pb.ListLogsRequest{})
		if err != nil {
			return err
		}
		if err := l.reload(listed.Logs...); err != nil {
			problem = err
		}

		if l.origin() != ended {
			return nil
		}
		l.nodes.preferred.Add(1)
	}
	return problem
}

// inNewestLog makes a call, and repeats it whenever the log has ended.
func inNewestLog[T any](ctx context.Context, l *logs, call func() (*T, error)) (*T, error) {
	for {
		origin := l.origin()
		response, err := call()
		if !hasReason(err, "LOG_ENDED") {
			return response, err
		}
		if err := l.follow(ctx, origin); err != nil {
			return nil, err
		}
	}
}

// prove waits until an entry is under a trusted checkpoint, and proves it with up to `following` of
// the next ones. Unless it is one of the collector's own, exact must have its bytes.
func (l *logs) prove(ctx context.Context, index uint64, following uint32, exact []byte) ([]*Proof, error) {
	var policy *trust.Policy
	response, err := inNewestLog(ctx, l, func() (*pb.ProveOwnEntryResponse, error) {
		policy = l.policy.Load() // Before the call: the log may end while its response travels.
		ctx := metadata.AppendToOutgoingContext(ctx, "proofline-log", fmt.Sprint(index/trust.LogSpan))
		audit := pb.NewAuditClient(l.nodes)
		if exact == nil {
			return audit.ProveOwnEntry(ctx, &pb.ProveOwnEntryRequest{Index: index, Following: following})
		}

		path, err := audit.GetInclusionProof(ctx, &pb.GetInclusionProofRequest{Index: index})
		proven := &pb.ProvenEntry{Index: index, Entry: exact, LogPath: path.GetLogPath()}
		return &pb.ProveOwnEntryResponse{Entry: proven, Checkpoint: path.GetCheckpoint()}, err
	})
	if err != nil {
		return nil, err
	}
	if response.Entry == nil || response.Entry.Index != index {
		return nil, fmt.Errorf("%w: it is not of entry %d", ErrProofWrong, index)
	}

	checkpoint := l.trusted.Load()
	if checkpoint == nil || !bytes.Equal(checkpoint.Note, response.Checkpoint) {
		checkpoint, err = policy.Trust(response.Checkpoint)
	}
	if errors.Is(err, ErrProofUndecided) {
		// An operator may have replaced the file since it was read.
		if err = l.reload(); err == nil {
			checkpoint, err = l.policy.Load().Trust(response.Checkpoint)
		}
	}
	if err != nil {
		return nil, err
	}
	l.trusted.Store(checkpoint)

	var proofs []*Proof
	for _, proven := range trust.SplitRun(response, checkpoint.Tree.N) {
		entry, file, err := checkpoint.Prove(proven)
		if err != nil {
			return nil, err
		}
		proofs = append(proofs, &Proof{Origin: checkpoint.Origin, TreeSize: checkpoint.Tree.N, Entry: entry, File: file})
	}
	return proofs, nil
}

// A batchProof fetches the proofs of a batch's entries once, for all of its receipts.
type batchProof struct {
	first, count uint64

	turn   chan struct{} // a lock that a call can give up on
	proofs []*Proof
}

func (b *batchProof) prove(ctx context.Context, l *logs, index uint64) (*Proof, error) {
	// A duplicate names an entry of another batch.
	if b == nil || index < b.first || index-b.first >= b.count {
		b = &batchProof{first: index, count: 1, turn: make(chan struct{}, 1)}
	}
	select {
	case b.turn <- struct{}{}:
		defer func() { <-b.turn }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}

	for known := uint64(len(b.proofs)); known <= index-b.first; known = uint64(len(b.proofs)) {
		more, err := l.prove(ctx, b.first+known, uint32(b.count-known-1), nil)
		if err != nil {
			return nil, err
		}
		b.proofs = append(b.proofs, more...)
	}
	return b.proofs[index-b.first], nil
}
