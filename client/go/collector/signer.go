package collector

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/binary"
	"math/bits"
	"slices"

	"lukechampine.com/blake3"

	pb "proofline.example/proofline.git/client/go/proofline/v1"
)

// A signer signs for one lane: sections 2 to 4 of the format specification.
type signer struct {
	key         ed25519.PrivateKey
	collectorID string
	lane        uint32
}

// A position is where a batch goes in its lane's chain.
type position struct {
	origin          string
	epoch, sequence uint64
	previous        []byte
}

func (s signer) signOpening(origin string, nonce []byte) *pb.SignedOpenLane {
	return &pb.SignedOpenLane{
		PublicKey:   s.publicKey(),
		CollectorId: s.collectorID,
		Lane:        s.lane,
		Nonce:       nonce,
		Signature:   ed25519.Sign(s.key, append(s.header("proofline/open-lane/v1", origin), nonce...)),
	}
}

// signBatch returns a batch without its events, and the digest that the next one names.
func (s signer) signBatch(at position, events [][]byte) (*pb.Batch, []byte) {
	statement := binary.BigEndian.AppendUint64(s.header("proofline/batch/v1", at.origin), at.epoch)
	statement = binary.BigEndian.AppendUint64(statement, at.sequence)
	statement = append(statement, at.previous...)
	statement = binary.BigEndian.AppendUint32(statement, uint32(len(events)))
	statement = append(statement, treeRoot(events)...)

	return &pb.Batch{
		PublicKey:   s.publicKey(),
		CollectorId: s.collectorID,
		Lane:        s.lane,
		Epoch:       at.epoch,
		Sequence:    at.sequence,
		Previous:    at.previous,
		Signature:   ed25519.Sign(s.key, statement),
	}, derive("batch statement", statement)
}

// argumentsSalt is the same for the same call, so that an approval fits its repetition.
func (s signer) argumentsSalt(sessionID string, arguments []byte) []byte {
	return keyedHash(derive("collector argument salts", s.key.Seed()), append(withLength(sessionID), arguments...))
}

func (s signer) header(domain, origin string) []byte {
	header := slices.Concat(withLength(domain), withLength(origin), s.publicKey(), withLength(s.collectorID))
	return binary.BigEndian.AppendUint32(header, s.lane)
}

func (s signer) publicKey() []byte {
	return s.key.Public().(ed25519.PublicKey)
}

func withLength(text string) []byte {
	return append(binary.BigEndian.AppendUint16(nil, uint16(len(text))), text...)
}

// treeRoot hashes a batch. Unlike the log's tree, it uses BLAKE3.
func treeRoot(events [][]byte) []byte {
	switch len(events) {
	case 0:
		return derive("tree node", nil)
	case 1:
		return derive("tree leaf", events[0])
	}

	// The left subtree has the largest power of two below the number of events.
	split := 1 << (bits.Len(uint(len(events)-1)) - 1)
	return derive("tree node", slices.Concat(treeRoot(events[:split]), treeRoot(events[split:])))
}

func derive(purpose string, data []byte) []byte {
	digest := make([]byte, 32)
	blake3.DeriveKey(digest, "proofline/v1 "+purpose, data)
	return digest
}

func keyedHash(key, data []byte) []byte {
	hasher := blake3.New(32, key)
	hasher.Write(data)
	return hasher.Sum(nil)
}

func randomBytes(count int) []byte {
	random := make([]byte, count)
	rand.Read(random)
	return random
}
