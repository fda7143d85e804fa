package trust

import (
	"math/bits"

	"golang.org/x/mod/sumdb/tlog"

	pb "proofline.example/proofline.git/client/go/proofline/v1"
)

// SplitRun gives each entry of a response its own path in a tree of this size. It checks nothing:
// a wrong response gives paths that [Checkpoint.Prove] refuses.
func SplitRun(response *pb.ProveOwnEntryResponse, size int64) []*pb.ProvenEntry {
	first := int64(response.Entry.Index % LogSpan)
	last := first + int64(len(response.Following))
	if last == first || last >= size {
		return []*pb.ProvenEntry{response.Entry}
	}

	var entries []*pb.ProvenEntry
	for i, exact := range append([][]byte{response.Entry.Entry}, response.Following...) {
		entries = append(entries, &pb.ProvenEntry{Index: response.Entry.Index + uint64(i), Entry: exact})
	}
	within := func(from, to int64) []*pb.ProvenEntry {
		return entries[min(max(from, first), last+1)-first : min(max(to, first), last+1)-first]
	}

	// A subtree without any of the entries is a sibling on the path of the first or the last.
	var subtree func(from, to int64, depth int) tlog.Hash
	subtree = func(from, to int64, depth int) (hash tlog.Hash) {
		if to <= first || from > last {
			path := response.Entry.LogPath
			if from > last {
				path = response.LastPath
			}
			if depth <= len(path) {
				copy(hash[:], path[len(path)-depth])
			}
			return hash
		}
		if to-from == 1 {
			return tlog.RecordHash(entries[from-first].Entry)
		}

		middle := from + 1<<(bits.Len64(uint64(to-from-1))-1)
		left, right := subtree(from, middle, depth+1), subtree(middle, to, depth+1)
		for _, entry := range within(from, middle) {
			entry.LogPath = append(entry.LogPath, right[:])
		}
		for _, entry := range within(middle, to) {
			entry.LogPath = append(entry.LogPath, left[:])
		}
		return tlog.NodeHash(left, right)
	}
	subtree(0, size, 0)
	return entries
}
