package collector

import (
	"cmp"
	"context"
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
	// Subject is the person's id at Issuer. It is permanent, and only an address is hidden.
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

// Content is stored beside the log, with its secrets redacted, and can be erased. Its event gets a salted digest.
type Content struct {
	Name, MediaType string
	Data            []byte // at most 1 MiB, and 3 MiB for all content of an event
}

// Prompt returns the content of an IntentDeclared.
func Prompt(text string) Content { return Content{"prompt", "text/plain", []byte(text)} }

// Arguments returns the content of an ActionIntent. The tool maps read it as JSON, and an approval
// covers exactly these bytes.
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

	arguments  []byte // of an intent, unredacted: the tool maps need them for its outcome
	unreadable string // what the tool maps cannot read in them
}

// draft completes and filters a copy of an event. An outcome comes with the draft of its intent.
func (c *Collector) draft(
	ctx context.Context, step pb.FilterStep, event *pb.Event, content []Content, intent *draft,
) (*draft, error) {
	item, err := c.filterItem(event, content)
	if err != nil {
		return nil, err
	}
	var related []*pb.Resource
	if intent != nil {
		item.Intent, item.Arguments = intent.encoded, intent.arguments
		related = intent.event.GetActionIntent().GetResources()
	}

	response, err := c.filter.run(ctx, step, item)
	if err != nil {
		return nil, err
	}
	filtered := response.Items[0]
	d := &draft{event: new(pb.Event), unreadable: filtered.Unreadable}
	if err := proto.Unmarshal(filtered.Event, d.event); err != nil {
		return nil, err
	}

	// The owners of the intent's resources own the result too.
	contentBytes := 0
	for i, redacted := range filtered.Content {
		if err := d.attach(content[i], redacted.Data, c.signer, owners(d.event, related)); err != nil {
			return nil, fmt.Errorf("%w: content %q %w", ErrInvalidEvent, redacted.Name, err)
		}
		contentBytes += len(redacted.Data)
	}
	if contentBytes > uploadBytesMax {
		return nil, fmt.Errorf("%w: its content has %d bytes, and the limit is %d",
			ErrInvalidEvent, contentBytes, uploadBytesMax)
	}
	d.encoded, err = encode(d.event)
	return d, err
}

// filterItem completes a copy of an event, and returns it as the filter takes it.
func (c *Collector) filterItem(event *pb.Event, content []Content) (*pb.FilterItem, error) {
	d, err := c.complete(event)
	if err != nil {
		return nil, err
	}

	item := &pb.FilterItem{Event: d.encoded}
	for _, given := range content {
		if len(given.Data) > payloadBytesMax {
			return nil, fmt.Errorf("%w: content %q has %d bytes, and the limit is %d",
				ErrInvalidEvent, given.Name, len(given.Data), payloadBytesMax)
		}
		item.Content = append(item.Content, &pb.FilterContent{Name: given.Name, Data: given.Data})
	}
	return item, nil
}

// complete fills in a copy of an event. It does not filter.
func (c *Collector) complete(event *pb.Event) (*draft, error) {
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

	encoded, err := encode(event)
	return &draft{event: event, encoded: encoded}, err
}

func encode(event *pb.Event) ([]byte, error) {
	switch encoded, err := proto.Marshal(event); {
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrInvalidEvent, err)
	case len(event.EventId) != 16:
		return nil, fmt.Errorf("%w: EventId must have 16 bytes, not %d", ErrInvalidEvent, len(event.EventId))
	case event.TenantId == "":
		return nil, fmt.Errorf("%w: set TenantId, or collector.tenant in the profile", ErrInvalidEvent)
	case len(encoded) > eventBytesMax:
		return nil, fmt.Errorf("%w: it has %d bytes, and the limit is %d: attach long text as content",
			ErrInvalidEvent, len(encoded), eventBytesMax)
	default:
		return encoded, nil
	}
}

// outcomeEvent returns the event that reports on an intent, in its session.
func outcomeEvent(intent *pb.Event, outcome *pb.ActionOutcome) *pb.Event {
	outcome = proto.CloneOf(outcome)
	outcome.IntentEventId = intent.EventId

	return &pb.Event{
		TenantId:    intent.TenantId,
		Vantage:     intent.Vantage,
		Session:     intent.Session,
		Attribution: intent.Attribution,
		Correlation: intent.Correlation,
		History:     intent.History,
		Body:        &pb.Event_ActionOutcome{ActionOutcome: outcome},
	}
}

// plainOutcome drafts an outcome of the collector's own, which has nothing to filter.
func (c *Collector) plainOutcome(intent *pb.Event, outcome *pb.ActionOutcome) (*draft, error) {
	return c.complete(outcomeEvent(intent, outcome))
}

func (d *draft) attach(content Content, redacted []byte, signer signer, owners []string) error {
	intent := d.event.GetActionIntent()
	isArguments := intent != nil && content.Name == argumentsName
	switch {
	case d.event.GetAttribution().GetInitiator().GetSubject() == "":
		return errors.New("needs an initiator, or it could never be erased")
	case len(owners) > ownersMax:
		return fmt.Errorf("has %d owners, and can be erased for at most %d", len(owners), ownersMax)
	case isArguments && len(intent.ActionDigest) > 0:
		return errors.New("would replace the intent's ActionDigest")
	}

	// An approval covers the intent, and through this salt the unredacted arguments.
	salt := randomBytes(32)
	if isArguments {
		salt = signer.argumentsSalt(d.event.GetSession().GetSessionId(), content.Data)
	}
	commitment := &pb.Commitment{
		Name:      content.Name,
		Algorithm: pb.CommitmentAlgorithm_COMMITMENT_ALGORITHM_BLAKE3_KEYED,
		Digest:    keyedHash(salt, redacted),
		SizeBytes: uint64(len(redacted)),
		MediaType: content.MediaType,
	}
	if len(owners) > 0 {
		commitment.KeyRef = "owners:" + strings.Join(owners, " ")
	}
	if isArguments {
		intent.ActionDigest, d.arguments = commitment.Digest, slices.Clone(content.Data)
	}

	d.event.Payloads = append(d.event.Payloads, commitment)
	d.payloads = append(d.payloads, &pb.UploadedPayload{Digest: commitment.Digest, Salt: salt, Content: redacted})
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
