package collector

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "proofline.example/proofline.git/client/go/proofline/v1"
)

func BenchmarkGo(b *testing.B) {
	profile := os.Getenv("PROOFLINE_BENCH_PROFILE")
	if profile == "" {
		b.Skip("it needs a cluster: run bench.sh")
	}

	for _, load := range []struct {
		batch, callers int
		verify         bool
	}{{1, 1, false}, {100, 1, false}, {100, 1, true}, {1, 256, false}, {1, 256, true}} {
		b.Run(fmt.Sprintf("batch=%d/callers=%d/verify=%t", load.batch, load.callers, load.verify), func(b *testing.B) {
			c, err := Open(profile, &Options{SkipVerification: !load.verify})
			wantError(b, err, nil)
			defer c.Close(b.Context())

			// The first call connects, and opens the lane.
			events := slices.Repeat([]*pb.Event{annotation("benchmark")}, load.batch)
			_, err = c.AppendBatch(b.Context(), events)
			wantError(b, err, nil)

			var calls atomic.Int64
			var callers sync.WaitGroup
			b.ResetTimer()
			for range load.callers {
				callers.Go(func() {
					for calls.Add(1) <= int64(b.N) && !b.Failed() {
						if _, err := c.AppendBatch(b.Context(), events); err != nil {
							b.Error(err)
						}
					}
				})
			}
			callers.Wait()
			b.StopTimer()
			b.ReportMetric(float64(b.N*load.batch)/b.Elapsed().Seconds(), "events/s")
		})
	}
}

// BenchmarkFilter measures both passes of an event through proofline-guard, without a ledger.
func BenchmarkFilter(b *testing.B) {
	dir := b.TempDir()
	f := must(startFilter(&profile{path: filepath.Join(dir, "profile.toml")}, dir, nil))
	defer f.close()

	// An empty response answers each of its requests.
	sign := &pb.FilterRequest{Step: pb.FilterStep_FILTER_STEP_SIGN}
	for calls := must(f.exchange(sign)).Calls; len(calls) > 0; calls = must(f.exchange(sign)).Calls {
		calls[0].Response = []byte{}
		sign.Calls = append(sign.Calls, calls[0])
	}

	for _, batch := range []int{1, 100} {
		for _, value := range []string{"clean", "password=Xk7secret9z"} {
			b.Run(fmt.Sprintf("batch=%d/%.5s", batch, value), func(b *testing.B) {
				event := annotation(value)
				event.TenantId = "acme"
				items := slices.Repeat([]*pb.FilterItem{{Event: must(proto.Marshal(event))}}, batch)
				for b.Loop() {
					recorded := must(f.exchange(&pb.FilterRequest{Step: pb.FilterStep_FILTER_STEP_RECORD, Items: items, Calls: sign.Calls}))
					must(f.exchange(&pb.FilterRequest{Step: pb.FilterStep_FILTER_STEP_SIGN, Items: recorded.Items, Calls: sign.Calls}))
				}
				b.ReportMetric(float64(b.Elapsed().Microseconds())/float64(b.N*batch), "µs/event")
			})
		}
	}
}
