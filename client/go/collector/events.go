package collector

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	pb "proofline.example/proofline.git/client/go/proofline/v1"
)

// The ledger's limits.
const (
	eventBytesMax   = 60_000
	batchEventsMax  = 4_096
	batchBytesMax   = 4 << 20
	payloadBytesMax = 1 << 20
	uploadBytesMax  = 3 << 20
	uploadCountMax  = 256
	ownersMax       = 64
	lanesMax        = 64
)

const argumentsName = "gen_ai.tool.call.arguments"

var ownerEscaper = strings.NewReplacer("%", "%25", " ", "%20")

// A Session builds the events of one run of an agent for one person.
type Session struct {
	ID, Agent string
	// Subject is the person's opaque id at Issuer. It is permanent: never a name or an address.
	Subject, Issuer string
}

// Event returns an event with a body such as *ActionIntent. You may add to it. If the message is
// no body of an event, appending fails with [ErrInvalidEvent].
func (s Session) Event(body proto.Message) *pb.Event {
	event := &pb.Event{
		Session: &pb.SessionRef{SessionId: s.ID},
		Attribution: &pb.Attribution{
			Initiator: &pb.Principal{Kind: pb.PrincipalKind_PRINCIPAL_KIND_HUMAN, Issuer: s.Issuer, Subject: s.Subject},
			Agent:     &pb.Agent{AgentId: s.Agent},
		},
	}

	bodies := event.ProtoReflect().Descriptor().Oneofs().ByName("body").Fields()
	for i := range bodies.Len() {
		if field := bodies.Get(i); field.Message().FullName() == proto.MessageName(body) {
			proto.Merge(event.ProtoReflect().Mutable(field).Message().Interface(), body)
		}
	}
	return event
}

// Content is stored beside the log, unredacted, and can be erased. Its event gets a salted digest.
type Content struct {
	Name, MediaType string
	Data            []byte // at most 1 MiB, and 3 MiB for all content of an event
}

// Prompt returns the content of an IntentDeclared.
func Prompt(text string) Content { return Content{"prompt", "text/plain", []byte(text)} }

// Arguments returns the content of an ActionIntent. An approval covers exactly these bytes.
func Arguments(text string) Content { return Content{argumentsName, "text/plain", []byte(text)} }

// Result returns the content of an ActionOutcome.
func Result(text string) Content {
	return Content{"gen_ai.tool.call.result", "text/plain", []byte(text)}
}

// A draft is a complete event within the ledger's limits, and the payloads that it commits to.
type draft struct {
	event    *pb.Event
	encoded  []byte
	payloads []*pb.UploadedPayload
}

// draft completes a copy of an event. The owners of the related resources own its content too.
func (c *Collector) draft(event *pb.Event, content []Content, related ...*pb.Resource) (*draft, error) {
	if event.GetBody() == nil {
		return nil, fmt.Errorf("%w: it has no body", ErrInvalidEvent)
	}
	event = proto.CloneOf(event)
	event.TenantId = cmp.Or(event.TenantId, c.profile.Collector.Tenant)
	event.Vantage = cmp.Or(event.Vantage, c.profile.vantage)
	event.ObservedUnixNs = cmp.Or(event.ObservedUnixNs, uint64(time.Now().UnixNano()))
	if len(event.EventId) == 0 && !event.Deduplicate {
		event.EventId = newEventID()
	}

	d, contentBytes := &draft{event: event}, 0
	for _, item := range content {
		if err := d.attach(item, c.signer, owners(event, related)); err != nil {
			return nil, fmt.Errorf("%w: content %q %w", ErrInvalidEvent, item.Name, err)
		}
		contentBytes += len(item.Data)
	}

	var err error
	switch d.encoded, err = proto.Marshal(event); {
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrInvalidEvent, err)
	case len(event.EventId) != 16:
		return nil, fmt.Errorf("%w: EventId must have 16 bytes, not %d", ErrInvalidEvent, len(event.EventId))
	case event.TenantId == "":
		return nil, fmt.Errorf("%w: set TenantId, or collector.tenant in the profile", ErrInvalidEvent)
	case len(d.encoded) > eventBytesMax:
		return nil, fmt.Errorf("%w: it has %d bytes, and the limit is %d: attach long text as content",
			ErrInvalidEvent, len(d.encoded), eventBytesMax)
	case contentBytes > uploadBytesMax:
		return nil, fmt.Errorf("%w: its content has %d bytes, and the limit is %d",
			ErrInvalidEvent, contentBytes, uploadBytesMax)
	}
	return d, nil
}

// draftOutcome returns the event that reports on an intent, in its session.
func (c *Collector) draftOutcome(intent *pb.Event, outcome *pb.ActionOutcome, content ...Content) (*draft, error) {
	if outcome.GetStatus() == 0 {
		return nil, fmt.Errorf("%w: the outcome has no status", ErrInvalidEvent)
	}
	outcome = proto.CloneOf(outcome)
	outcome.IntentEventId = intent.EventId

	return c.draft(&pb.Event{
		TenantId:    intent.TenantId,
		Vantage:     intent.Vantage,
		Session:     intent.Session,
		Attribution: intent.Attribution,
		Correlation: intent.Correlation,
		History:     intent.History,
		Body:        &pb.Event_ActionOutcome{ActionOutcome: outcome},
	}, content, intent.GetActionIntent().GetResources()...)
}

func (d *draft) attach(content Content, signer signer, owners []string) error {
	intent := d.event.GetActionIntent()
	isArguments := intent != nil && content.Name == argumentsName
	switch {
	case len(content.Data) > payloadBytesMax:
		return fmt.Errorf("has %d bytes, and the limit is %d", len(content.Data), payloadBytesMax)
	case d.event.GetAttribution().GetInitiator().GetSubject() == "":
		return errors.New("needs an initiator, or it could never be erased")
	case len(owners) > ownersMax:
		return fmt.Errorf("has %d owners, and can be erased for at most %d", len(owners), ownersMax)
	case isArguments && len(intent.ActionDigest) > 0:
		return errors.New("would replace the intent's ActionDigest")
	}

	salt := randomBytes(32)
	if isArguments {
		salt = signer.argumentsSalt(d.event.GetSession().GetSessionId(), content.Data)
	}
	commitment := &pb.Commitment{
		Name:      content.Name,
		Algorithm: pb.CommitmentAlgorithm_COMMITMENT_ALGORITHM_BLAKE3_KEYED,
		Digest:    keyedHash(salt, content.Data),
		SizeBytes: uint64(len(content.Data)),
		MediaType: content.MediaType,
	}
	if len(owners) > 0 {
		commitment.KeyRef = "owners:" + strings.Join(owners, " ")
	}
	if isArguments {
		intent.ActionDigest = commitment.Digest
	}

	d.event.Payloads = append(d.event.Payloads, commitment)
	d.payloads = append(d.payloads,
		&pb.UploadedPayload{Digest: commitment.Digest, Salt: salt, Content: slices.Clone(content.Data)})
	return nil
}

// owners returns the people whom resources name in their tags. Their erasure takes the content.
func owners(event *pb.Event, related []*pb.Resource) (owners []string) {
	resources := slices.Concat(related, event.GetActionIntent().GetResources())
	for _, access := range event.GetActionOutcome().GetAccesses() {
		resources = append(resources, access.GetResource())
	}

	for _, resource := range resources {
		for _, tag := range resource.GetTags() {
			if owner, ok := strings.CutPrefix(tag, "owner:"); ok {
				owners = append(owners, ownerEscaper.Replace(owner))
			}
		}
	}
	slices.Sort(owners)
	return slices.Compact(owners)
}

// newEventID returns a UUIDv7.
func newEventID() []byte {
	id := append(binary.BigEndian.AppendUint64(nil, uint64(time.Now().UnixMilli()))[2:], randomBytes(10)...)
	id[6], id[8] = 0x70|id[6]&0x0f, 0x80|id[8]&0x3f
	return id
}
