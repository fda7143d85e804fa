package collector

import (
	"errors"

	"google.golang.org/protobuf/proto"

	"proofline.example/proofline.git/client/go/internal/journal"
	pb "proofline.example/proofline.git/client/go/proofline/v1"
)

// A Failure is something that failed for good while no caller was waiting for it.
type Failure struct {
	Reason  string
	Events  []*pb.Event
	Content []*pb.UploadedPayload

	record journal.Record
}

// Failures lists what was set aside. It stays in the journal until it is dismissed.
func (c *Collector) Failures() (failures []Failure, err error) {
	records, err := c.journal.List(journal.Failures)
	for _, record := range records {
		events, eventsErr := decodeEvents(record)
		content, contentErr := c.readContent(record)
		failures = append(failures, Failure{record.Failure, events, content.Payloads, record})
		err = errors.Join(err, eventsErr, contentErr)
	}
	return failures, err
}

// Dismiss deletes a failure from the journal, with its events and their content.
func (c *Collector) Dismiss(failure Failure) error {
	s := &settlement{Collector: c, obsolete: []string{failure.record.ContentFile}}
	return s.commit("dismiss", journal.Delete(journal.Failures, failure.record.ID))
}

func decodeEvents(record journal.Record) (events []*pb.Event, err error) {
	for i, encoded := range record.Events {
		events = append(events, new(pb.Event))
		err = errors.Join(err, proto.Unmarshal(encoded, events[i]))
	}
	return events, err
}
