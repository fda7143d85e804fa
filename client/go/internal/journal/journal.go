// Package journal keeps what a collector has accepted and not yet delivered.
//
// Each write is one transaction, and on disk when it returns. Content has files of its own, because
// it would linger in the free pages of the database after its upload.
package journal

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

// ErrUnusable is wrapped by every error of this package.
var ErrUnusable = errors.New("the journal is unusable")

// OnStep is called before and after each write. The conformance suite injects its faults there.
var OnStep = func(step string) {}

// A Table holds the records that are in one state, ordered by their ids.
type Table string

const (
	Queue    Table = "queue"    // events without a receipt
	Uploads  Table = "uploads"  // content of recorded events
	Intents  Table = "intents"  // allowed, and without an outcome
	Failures Table = "failures" // never sent again
)

var (
	tables  = []Table{Queue, Uploads, Intents, Failures}
	laneKey = []byte("lane")
)

// A Record holds the events of one call. One with content or a proposal has a single event.
type Record struct {
	ID          uint64
	Events      [][]byte
	ContentFile string `json:",omitempty"`
	IsProposal  bool   `json:",omitempty"`
	Index       uint64 `json:",omitempty"` // of an upload: the entry of its event
	IsPermitted bool   `json:",omitempty"` // of an intent: a caller was told that it may run
	Failure     string `json:",omitempty"`
}

// Lane is what outlasts a process of a lane's chain.
type Lane struct {
	Epoch, Sequence uint64   // of the last batch with a receipt
	Signed, Digest  []byte   // the batch that awaits its receipt, without its events
	Records         []uint64 // the queued records that have those events
}

// A Change is part of a write.
type Change func(*bolt.Tx) error

// Put adds or replaces a record.
func Put(table Table, record Record) Change {
	return put([]byte(table), key(record.ID), record)
}

// Delete removes a record, if it exists.
func Delete(table Table, id uint64) Change {
	return func(tx *bolt.Tx) error { return tx.Bucket([]byte(table)).Delete(key(id)) }
}

// SetLane replaces the state of the lane.
func SetLane(lane Lane) Change {
	return put(laneKey, laneKey, lane)
}

// A Journal is locked against other processes until it is closed. It is safe for concurrent use.
type Journal struct {
	db         *bolt.DB
	contentDir string
	lastID     atomic.Uint64

	commitMu sync.Mutex
	groupMu  sync.Mutex
	group    *group // gathers the writes that arrive during a commit
}

type group struct {
	changes []Change
	once    sync.Once
	err     error
}

// Open opens or creates the journal in a directory. It refuses that of another owner.
func Open(dir, owner string) (*Journal, error) {
	j := &Journal{contentDir: filepath.Join(dir, "content"), group: new(group)}
	if err := os.MkdirAll(j.contentDir, 0o700); err != nil {
		return nil, unusable(err)
	}

	var err error
	j.db, err = bolt.Open(filepath.Join(dir, "journal.db"), 0o600, &bolt.Options{Timeout: time.Millisecond})
	if errors.Is(err, bolterrors.ErrTimeout) {
		err = errors.New("another collector uses it: give each its own lane")
	}
	if err != nil {
		return nil, unusable(fmt.Errorf("%s: %w", dir, err))
	}

	err = j.db.Update(func(tx *bolt.Tx) error { return claim(tx, "version 1, "+owner) })
	if err == nil {
		parent := filepath.Dir(dir)
		err = errors.Join(j.restore(), syncDir(dir), syncDir(parent), syncDir(filepath.Dir(parent)))
	}
	if err != nil {
		return nil, errors.Join(unusable(fmt.Errorf("%s: %w", dir, err)), j.Close())
	}
	return j, nil
}

// Close unlocks the journal.
func (j *Journal) Close() error {
	return unusable(j.db.Close())
}

// NewID returns an id above those of all records.
func (j *Journal) NewID() uint64 {
	return j.lastID.Add(1)
}

// Write makes all the changes or none. Concurrent writes share one commit.
func (j *Journal) Write(step string, changes ...Change) error {
	j.groupMu.Lock()
	own := j.group
	own.changes = append(own.changes, changes...)
	j.groupMu.Unlock()

	own.once.Do(func() {
		j.commitMu.Lock()
		defer j.commitMu.Unlock()
		j.groupMu.Lock()
		j.group = new(group)
		j.groupMu.Unlock()

		OnStep("before-" + step)
		own.err = j.db.Update(func(tx *bolt.Tx) (err error) {
			for _, change := range own.changes {
				err = errors.Join(err, change(tx))
			}
			return err
		})
		if own.err == nil {
			OnStep("after-" + step)
		}
	})
	return unusable(own.err)
}

// Scan visits the records of a table until visit returns false. visit must not write.
func (j *Journal) Scan(table Table, visit func(Record) bool) error {
	return unusable(j.db.View(func(tx *bolt.Tx) error {
		cursor := tx.Bucket([]byte(table)).Cursor()
		for _, value := cursor.First(); value != nil; _, value = cursor.Next() {
			var record Record
			if err := json.Unmarshal(value, &record); err != nil || !visit(record) {
				return err
			}
		}
		return nil
	}))
}

// List returns all records of a table.
func (j *Journal) List(table Table) (records []Record, err error) {
	err = j.Scan(table, func(record Record) bool {
		records = append(records, record)
		return true
	})
	return records, err
}

// Lane returns the state of the lane, and the records of its signed batch.
func (j *Journal) Lane() (lane Lane, records []Record, err error) {
	err = j.db.View(func(tx *bolt.Tx) error {
		err := json.Unmarshal(tx.Bucket(laneKey).Get(laneKey), &lane)
		records = make([]Record, len(lane.Records))
		for i, id := range lane.Records {
			err = errors.Join(err, json.Unmarshal(tx.Bucket([]byte(Queue)).Get(key(id)), &records[i]))
		}
		return err
	})
	return lane, records, unusable(err)
}

// WriteContent returns the name of a new file. The next Open removes it unless a record names it.
func (j *Journal) WriteContent(content []byte) (string, error) {
	OnStep("before-content")
	name := rand.Text()
	file, err := os.OpenFile(filepath.Join(j.contentDir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return "", unusable(err)
	}

	_, err = file.Write(content)
	if err = errors.Join(err, file.Sync(), file.Close(), syncDir(j.contentDir)); err != nil {
		return "", errors.Join(unusable(err), j.RemoveContent(name))
	}
	return name, nil
}

// ReadContent reads a file of WriteContent.
func (j *Journal) ReadContent(name string) ([]byte, error) {
	content, err := os.ReadFile(filepath.Join(j.contentDir, name))
	return content, unusable(err)
}

// RemoveContent overwrites and deletes files of WriteContent. It skips empty names.
func (j *Journal) RemoveContent(names ...string) (err error) {
	for _, name := range names {
		if name != "" {
			path := filepath.Join(j.contentDir, name)
			err = errors.Join(err, overwrite(path), os.RemoveAll(path))
		}
	}
	return unusable(err)
}

// overwrite fills a regular file with zeros, so that its content does not stay in free blocks.
func overwrite(path string) error {
	info, err := os.Lstat(path)
	if errors.Is(err, os.ErrNotExist) || err == nil && !info.Mode().IsRegular() {
		return nil
	} else if err != nil {
		return err
	}

	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = file.Write(make([]byte, info.Size()))
	return errors.Join(err, file.Sync(), file.Close())
}

// restore finds the highest id, and removes the content that a crash left without a record.
func (j *Journal) restore() error {
	isNamed := map[string]bool{}
	for _, table := range tables {
		err := j.Scan(table, func(record Record) bool {
			j.lastID.Store(max(j.lastID.Load(), record.ID))
			isNamed[record.ContentFile] = true
			return true
		})
		if err != nil {
			return err
		}
	}

	files, err := os.ReadDir(j.contentDir)
	for _, file := range files {
		if !isNamed[file.Name()] {
			err = errors.Join(err, j.RemoveContent(file.Name()))
		}
	}
	return err
}

// claim sets up a new database, or checks the owner of an existing one.
func claim(tx *bolt.Tx, owner string) error {
	if lane := tx.Bucket(laneKey); lane != nil {
		if found := string(lane.Get([]byte("owner"))); found != owner {
			return fmt.Errorf("it is for %q, not for %q: choose another directory", found, owner)
		}
		return nil
	}

	for _, table := range append([]Table{Table(laneKey)}, tables...) {
		if _, err := tx.CreateBucket([]byte(table)); err != nil {
			return err
		}
	}
	return errors.Join(tx.Bucket(laneKey).Put([]byte("owner"), []byte(owner)), SetLane(Lane{})(tx))
}

func put(bucket, key []byte, value any) Change {
	encoded, err := json.Marshal(value)
	return func(tx *bolt.Tx) error { return errors.Join(err, tx.Bucket(bucket).Put(key, encoded)) }
}

func key(id uint64) []byte {
	return binary.BigEndian.AppendUint64(nil, id)
}

func syncDir(path string) error {
	if runtime.GOOS == "windows" { // It cannot sync a directory.
		return nil
	}
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

func unusable(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrUnusable, err)
}
