package trust

import (
	"fmt"
	"reflect"
	"testing"

	"golang.org/x/mod/sumdb/tlog"

	pb "proofline.example/proofline.git/client/go/proofline/v1"
)

func TestSplitRunGivesEachEntryItsPath(t *testing.T) {
	var stored []tlog.Hash
	var entries [][]byte
	hashes := tlog.HashReaderFunc(func(indexes []int64) (found []tlog.Hash, _ error) {
		for _, index := range indexes {
			found = append(found, stored[index])
		}
		return found, nil
	})

	for size := int64(1); size <= 19; size++ {
		entries = append(entries, fmt.Appendf(nil, "entry %d", size))
		more, err := tlog.StoredHashes(size-1, entries[size-1], hashes)
		if err != nil {
			t.Fatal(err)
		}
		stored = append(stored, more...)
		pathOf := func(index int64) (path [][]byte) {
			proof, err := tlog.ProveRecord(size, index, hashes)
			if err != nil {
				t.Fatal(err)
			}
			for _, hash := range proof {
				path = append(path, hash[:])
			}
			return path
		}

		for first := range size {
			for last := first; last < size; last++ {
				run := SplitRun(&pb.ProveOwnEntryResponse{
					Entry:     &pb.ProvenEntry{Index: LogSpan + uint64(first), Entry: entries[first], LogPath: pathOf(first)},
					Following: entries[first+1 : last+1],
					LastPath:  pathOf(last),
				}, size)
				if len(run) != int(last-first+1) {
					t.Fatalf("%d to %d of %d: %d entries", first, last, size, len(run))
				}
				for i, entry := range run {
					if !reflect.DeepEqual(entry.LogPath, pathOf(first+int64(i))) {
						t.Fatalf("%d to %d of %d: entry %d has another path", first, last, size, i)
					}
				}
			}
		}
	}
}
