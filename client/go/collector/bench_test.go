package collector

import (
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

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
	}{{1, 1, false}, {100, 1, false}, {1, 256, false}, {1, 256, true}} {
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
