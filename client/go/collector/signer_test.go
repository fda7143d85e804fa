package collector

import (
	"bytes"
	"crypto/ed25519"
	"encoding/hex"
	"os"
	"regexp"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "proofline.example/proofline.git/client/go/proofline/v1"
)

func TestSigningVectors(t *testing.T) {
	guide := string(must(os.ReadFile("../../../docs/guides/write-a-collector.md")))
	vector := func(label string) []byte {
		row := regexp.MustCompile(`(?m)^\| ` + label + "[^|]*\\| `([0-9a-f]+)`").FindStringSubmatch(guide)
		return must(hex.DecodeString(row[1]))
	}
	event := new(pb.Event)
	wantError(t, proto.Unmarshal(vector("the event"), event), nil)
	events := [][]byte{must(proto.Marshal(event))}

	s := signer{ed25519.NewKeyFromSeed(vector("private key")), "gateway", 3}
	batch, digest := s.signBatch(position{origin, 1, 1, make([]byte, 32)}, events)
	batch.Events = events

	for label, got := range map[string][]byte{
		"`signature` of the opening":   s.signOpening(origin, vector("`nonce`")).Signature,
		"the batch as protobuf":        must(proto.Marshal(batch)),
		"`previous` of the next batch": digest,
	} {
		if !bytes.Equal(got, vector(label)) {
			t.Errorf("%s: got %x", label, got)
		}
	}
}

// Go encodes a oneof after all other fields, and the canonical encoding orders them by number.
func TestGoEncodesEntriesCanonically(t *testing.T) {
	isSeen := map[protoreflect.FullName]bool{}
	var visit func(protoreflect.MessageDescriptor)
	visit = func(message protoreflect.MessageDescriptor) {
		// A collector proves no commands.
		if message == nil || isSeen[message.FullName()] || message.Name() == "SignedCommand" {
			return
		}
		isSeen[message.FullName()] = true

		lastPlain, firstOfOneof := protoreflect.FieldNumber(0), protoreflect.FieldNumber(1<<29)
		for i := range message.Fields().Len() {
			field := message.Fields().Get(i)
			if oneof := field.ContainingOneof(); oneof == nil || oneof.IsSynthetic() {
				lastPlain = max(lastPlain, field.Number())
			} else {
				firstOfOneof = min(firstOfOneof, field.Number())
			}
			visit(field.Message())
		}
		if lastPlain > firstOfOneof {
			t.Errorf("field %d of %s comes after a oneof", lastPlain, message.FullName())
		}
	}

	visit(new(pb.Event).ProtoReflect().Descriptor())
	visit(new(pb.EntryCore).ProtoReflect().Descriptor())
}
