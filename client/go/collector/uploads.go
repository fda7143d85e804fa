package collector

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	statuspb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"proofline.example/proofline.git/client/go/internal/journal"
	pb "proofline.example/proofline.git/client/go/proofline/v1"
)

var (
	// The ledger has decided that this content must not exist, so neither may our copy.
	unwantedContent     = []string{"PAYLOAD_ERASED", "PAYLOAD_EXPIRED"}
	unacceptableContent = []string{
		"MALFORMED", "NO_SUBJECT", "PAYLOAD_DROPPED", "TOO_LARGE", "UNKNOWN_COMMITMENT", "WRONG_PAYLOAD",
	}
)

// uploads sends the content of recorded events. A crash only repeats that. One goroutine uses it.
type uploads struct {
	*Collector
	notBefore map[uint64]time.Time // of refused records, which must not hold up the others
}

// step makes one request.
func (u *uploads) step(ctx context.Context) (bool, error) {
	var due []journal.Record
	err := u.journal.Scan(journal.Uploads, func(record journal.Record) bool {
		if !time.Now().Before(u.notBefore[record.ID]) {
			due = append(due, record)
		}
		return len(due) < uploadCountMax
	})
	if err != nil || len(due) == 0 {
		return false, err
	}

	s := &settlement{Collector: u.Collector}
	request := &pb.PutPayloadsRequest{CollectorId: u.signer.collectorID}
	var counts []int
	size := 0
	for _, record := range due {
		stored, err := u.readContent(record)
		if errors.Is(err, fs.ErrNotExist) {
			s.finish(journal.Uploads, u.uploader, journal.Record{ID: record.ID}, fmt.Errorf("the content of entry %d: %w",
				record.Index, err))
			return true, s.commit("remove_payloads")
		} else if err != nil {
			return false, err
		}

		size += proto.Size(stored)
		if len(counts) > 0 && (size > uploadBytesMax || len(request.Payloads)+len(stored.Payloads) > uploadCountMax) {
			break
		}
		request.Payloads = append(request.Payloads, stored.Payloads...)
		counts = append(counts, len(stored.Payloads))
	}

	response, err := inNewestLog(ctx, u.logs, func() (*pb.PutPayloadsResponse, error) {
		return pb.NewPayloadsClient(u.nodes).PutPayloads(ctx, request)
	})
	if err != nil {
		return false, err
	}
	statuses := response.Statuses
	if len(statuses) != len(request.Payloads) {
		return false, errors.New("a node did not report on every payload")
	}

	turn := u.nodes.preferred.Load()
	for i, count := range counts {
		if !u.settle(s, due[i], statuses[:count]) {
			u.nodes.preferred.CompareAndSwap(turn, turn+1)
		}
		statuses = statuses[count:]
	}
	return true, s.commit("remove_payloads")
}

// settle reports false if the record stays in the journal for a retry.
func (u *uploads) settle(s *settlement, record journal.Record, statuses []*pb.PayloadStatus) bool {
	var failure error
	for _, own := range statuses {
		details := new(statuspb.Status)
		if proto.Unmarshal(own.Details, details) != nil {
			details.Reset()
		}
		details.Code, details.Message = own.Code, fmt.Sprintf("the content of entry %d: %s", record.Index, own.Message)

		switch refusal, delay, isRetryable := parseRefusal(status.FromProto(details)); {
		case own.Code == 0 || hasReason(refusal, unwantedContent...):
		case hasReason(refusal, unacceptableContent...):
			failure = refusal
		default:
			if !isRetryable {
				delay = retryInterval
				u.uploader.notify(record.ID, result{err: refusal})
			}
			delay = cmp.Or(delay, backoffMax)
			u.nodes.lastFailure.Store(refusal)
			u.notBefore[record.ID] = time.Now().Add(delay)
			time.AfterFunc(delay, u.uploader.wake)
			return false
		}
	}

	delete(u.notBefore, record.ID)
	s.finish(journal.Uploads, u.uploader, record, failure)
	return true
}

func (c *Collector) readContent(record journal.Record) (*pb.PutPayloadsRequest, error) {
	stored := new(pb.PutPayloadsRequest)
	if record.ContentFile == "" {
		return stored, nil
	}

	encoded, err := c.journal.ReadContent(record.ContentFile)
	if err := proto.Unmarshal(encoded, stored); err != nil {
		return stored, fmt.Errorf("%w: delete its damaged file content/%s: %w", ErrJournal, record.ContentFile, err)
	}
	for _, payload := range stored.Payloads {
		payload.Index = record.Index
	}
	return stored, err
}
