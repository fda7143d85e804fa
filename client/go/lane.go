package main

// A lane: the chain of signed batches. The byte layouts are those of the format specification,
// sections 2 to 4.

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"slices"

	pb "example.com/collector/proofline/v1"
	"google.golang.org/protobuf/proto"
	"lukechampine.com/blake3"
)

const (
	laneNumber    = 0
	eventBytesMax = 60_000
	// A lane that is fenced again and again is shared with another process.
	openingsMax = 3
)

// After these refusals the ledger will never accept the batch, but it accepts its events in a new epoch.
var needsNewEpoch = []string{"EPOCH_FENCED", "EPOCH_CLOSED", "LANE_NOT_OPEN", "LOG_ENDED"}

type lane struct {
	*ledger
	isOpen          bool
	origin          string
	epoch, sequence uint64
	previous        []byte
}

// appendOnce returns when the log has every event, and says how many of them were new.
func (l *lane) appendOnce(events []*pb.Event) (int, error) {
	missing, err := l.encodeMissing(events)
	if err != nil || len(missing) == 0 {
		return 0, err
	}
	receipt, err := l.send(missing)
	if err != nil {
		return 0, err
	}

	added := 0
	for offset, event := range receipt.Events {
		switch event.Rejection {
		case pb.RejectionReason_REJECTION_REASON_UNSPECIFIED:
			added++
		case pb.RejectionReason_REJECTION_REASON_DUPLICATE:
			// A batch of the previous run was still in flight.
		default:
			index := receipt.FirstIndex + uint64(offset)
			return added, fmt.Errorf("entry %d is a rejection: %s %s", index, event.Rejection, event.Field)
		}
	}
	return added, nil
}

// encodeMissing leaves out the events that the log has. That only spares it their rejections.
func (l *lane) encodeMissing(events []*pb.Event) ([][]byte, error) {
	request := &pb.FindEventsRequest{CollectorId: l.collectorID}
	for _, event := range events {
		name := &pb.EventName{SessionId: event.Session.SessionId, EventId: event.EventId}
		request.Events = append(request.Events, name)
	}
	found, err := pb.NewIngestClient(l).FindEvents(context.Background(), request)
	if err != nil {
		return nil, err
	}
	if found.ApplyVersion < 4 {
		return nil, errors.New("deduplication needs apply version 4: upgrade the cluster")
	}

	var missing [][]byte
	for position, event := range events {
		if found.Indexes[position] != 0 {
			continue
		}
		encoded, err := proto.Marshal(event)
		if err != nil {
			return nil, err
		}
		if len(encoded) > eventBytesMax {
			return nil, fmt.Errorf("event %x has %d bytes, and the limit is %d", event.EventId, len(encoded), eventBytesMax)
		}
		missing = append(missing, encoded)
	}
	return missing, nil
}

func (l *lane) send(events [][]byte) (receipt *pb.AppendResponse, err error) {
	for range openingsMax {
		if !l.isOpen {
			err = l.open()
		}
		if l.isOpen {
			receipt, err = pb.NewIngestClient(l).Append(context.Background(), &pb.AppendRequest{Batch: l.sign(events)})
		}
		if err == nil {
			return receipt, nil
		}

		// The batch may still be in flight, so no other may take its position. A new epoch fences it.
		l.isOpen = false
		if !slices.Contains(needsNewEpoch, reason(err)) {
			break
		}
	}
	return nil, err
}

// close ends the epoch with an empty batch, which shows auditors that no later batch is missing.
func (l *lane) close() error {
	if !l.isOpen {
		return nil
	}
	_, err := l.send(nil)
	return err
}

// open begins a new epoch in the newest log.
func (l *lane) open() error {
	listed, err := pb.NewLogsClient(l).ListLogs(context.Background(), &pb.ListLogsRequest{})
	if err != nil {
		return err
	}
	l.newestLog = len(listed.Logs) - 1
	l.origin = listed.Logs[l.newestLog].Origin

	nonce := make([]byte, 16)
	rand.Read(nonce)
	opening := &pb.SignedOpenLane{
		PublicKey:   l.publicKey(),
		CollectorId: l.collectorID,
		Lane:        laneNumber,
		Nonce:       nonce,
		Signature:   ed25519.Sign(l.key, append(l.header("proofline/open-lane/v1"), nonce...)),
	}
	opened, err := pb.NewIngestClient(l).OpenLane(context.Background(), &pb.OpenLaneRequest{Open: opening})
	if err != nil {
		return err
	}

	l.isOpen, l.epoch, l.sequence, l.previous = true, opened.Epoch, 1, opened.Last.Digest
	return nil
}

// sign returns the next batch of the chain. Its position counts as used from now on.
func (l *lane) sign(events [][]byte) *pb.Batch {
	signed := binary.BigEndian.AppendUint64(l.header("proofline/batch/v1"), l.epoch)
	signed = binary.BigEndian.AppendUint64(signed, l.sequence)
	signed = append(signed, l.previous...)
	signed = binary.BigEndian.AppendUint32(signed, uint32(len(events)))
	signed = append(signed, treeRoot(events)...)

	batch := &pb.Batch{
		PublicKey:   l.publicKey(),
		CollectorId: l.collectorID,
		Lane:        laneNumber,
		Epoch:       l.epoch,
		Sequence:    l.sequence,
		Previous:    l.previous,
		Events:      events,
		Signature:   ed25519.Sign(l.key, signed),
	}
	l.sequence, l.previous = l.sequence+1, hash("batch statement", signed)
	return batch
}

// header returns how the signed bytes of a batch and of an opening begin.
func (l *lane) header(kind string) []byte {
	header := slices.Concat(withLength(kind), withLength(l.origin), l.publicKey(), withLength(l.collectorID))
	return binary.BigEndian.AppendUint32(header, laneNumber)
}

func (l *lane) publicKey() []byte {
	return l.key.Public().(ed25519.PublicKey)
}

func withLength(text string) []byte {
	return append(binary.BigEndian.AppendUint16(nil, uint16(len(text))), text...)
}

func treeRoot(events [][]byte) []byte {
	switch len(events) {
	case 0:
		return hash("tree node", nil)
	case 1:
		return hash("tree leaf", events[0])
	}

	// The left subtree has the largest power of two below the number of events.
	split := 1 << (bits.Len(uint(len(events)-1)) - 1)
	return hash("tree node", slices.Concat(treeRoot(events[:split]), treeRoot(events[split:])))
}

func hash(purpose string, data []byte) []byte {
	digest := make([]byte, 32)
	blake3.DeriveKey(digest, "proofline/v1 "+purpose, data)
	return digest
}
