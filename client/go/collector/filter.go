package collector

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	pb "proofline.example/proofline.git/client/go/proofline/v1"
)

const (
	optionalCallTimeout = 2 * time.Second
	// The filter takes milliseconds. A process that takes this long is frozen.
	frozenTimeout = 30 * time.Second
)

// A filter runs the privacy filter and the tool maps in `proofline-guard filter`: one child process,
// which is started again if it dies. That has no connection, so its requests are sent from here.
type filter struct {
	command      []string
	logs         *logs
	applyVersion atomic.Uint32 // of the ledger, as far as it is known

	mu       sync.Mutex
	process  *process
	isClosed bool
}

// A process takes requests while it works on earlier ones, and responds in their order.
type process struct {
	*exec.Cmd
	stop func()

	output    *bufio.Reader // of the request whose turn it is to read, like hasFailed
	hasFailed bool

	mu       sync.Mutex
	input    io.Writer
	lastRead chan struct{} // closed once the response to the newest request is read
}

func startFilter(p *profile, journals string, logs *logs) (*filter, error) {
	f := &filter{logs: logs, command: []string{
		cmp.Or(os.Getenv("PROOFLINE_GUARD"), "proofline-guard"), "filter",
		"--profile=" + p.path, "--collector=" + p.Collector.ID, "--journals=" + journals,
	}}
	_, err := f.exchange(&pb.FilterRequest{})
	return f, err
}

// run returns a response with an item for each one given.
func (f *filter) run(ctx context.Context, step pb.FilterStep, items ...*pb.FilterItem) (*pb.FilterResponse, error) {
	request := &pb.FilterRequest{Step: step, Items: items}
	for {
		request.ApplyVersion = f.applyVersion.Load()
		response, err := f.exchange(request)
		if err != nil {
			return nil, err
		}
		f.applyVersion.Store(response.ApplyVersion)

		switch {
		case len(response.Calls) > 0:
		case response.InvalidItem != nil && len(items) > 1:
			return nil, fmt.Errorf("events[%d]: %w: %s", *response.InvalidItem, ErrInvalidEvent, response.Error)
		case response.InvalidItem != nil:
			return nil, fmt.Errorf("%w: %s", ErrInvalidEvent, response.Error)
		case response.Error != "" || len(response.Items) != len(items):
			return nil, fmt.Errorf("%w: the privacy filter failed: %s", ErrConfig, response.Error)
		default:
			return response, nil
		}

		for _, call := range response.Calls {
			if err := f.answer(ctx, call); err != nil {
				return nil, err
			}
		}
		request.Calls = append(request.Calls, response.Calls...)
	}
}

// sign returns the bytes to sign, with the names as the ledger spells them.
func (f *filter) sign(ctx context.Context, events [][]byte) ([][]byte, error) {
	items := make([]*pb.FilterItem, len(events))
	for i, event := range events {
		items[i] = &pb.FilterItem{Event: event}
	}
	response, err := f.run(ctx, pb.FilterStep_FILTER_STEP_SIGN, items...)

	var filtered [][]byte
	for _, item := range response.GetItems() {
		filtered = append(filtered, item.Event)
	}
	return filtered, err
}

func (f *filter) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.isClosed = true
	if f.process != nil {
		f.process.stop()
	}
}

// answer sends a call to the ledger, and sets its response.
func (f *filter) answer(ctx context.Context, call *pb.LedgerCall) error {
	if call.MayFail {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, optionalCallTimeout)
		defer cancel()
	}

	response, err := f.send(ctx, call)
	switch {
	case err == nil:
		call.Response, err = proto.MarshalOptions{}.MarshalAppend([]byte{}, response)
	case hasReason(err, call.EmptyOn...):
		call.Response, err = []byte{}, nil
	case call.MayFail:
		err = nil
	}
	return err
}

func (f *filter) send(ctx context.Context, call *pb.LedgerCall) (proto.Message, error) {
	if len(call.Entry) > 0 {
		proofs, err := f.logs.prove(ctx, call.EntryIndex, 0, call.Entry)
		if err != nil {
			return nil, err
		}
		return proofs[0].Entry, nil
	}

	// A message keeps the fields that it does not know, so Empty carries any.
	request := new(emptypb.Empty)
	request.ProtoReflect().SetUnknown(call.Request)
	return inNewestLog(ctx, f.logs, func() (*emptypb.Empty, error) {
		response := new(emptypb.Empty)
		return response, f.logs.nodes.Invoke(ctx, "/proofline.v1."+call.Method, request, response)
	})
}

func (f *filter) exchange(request *pb.FilterRequest) (*pb.FilterResponse, error) {
	frame, err := proto.MarshalOptions{}.MarshalAppend(make([]byte, 4), request)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidEvent, err)
	}
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))

	encoded, err := f.exchangeFrame(frame)
	if err != nil {
		return nil, err
	}
	response := new(pb.FilterResponse)
	return response, proto.Unmarshal(encoded, response)
}

func (f *filter) exchangeFrame(frame []byte) (response []byte, err error) {
	// The process may have died since the last request, so a new one gets a try.
	var p *process
	for range 2 {
		if p, err = f.running(p); err != nil {
			break
		}
		if response, err = p.exchange(frame); err == nil {
			return response, nil
		}
	}
	if errors.Is(err, ErrClosed) {
		return nil, err
	}
	return nil, fmt.Errorf("%w: the privacy filter, `%s filter`, does not run (%v). Install proofline-guard 0.7 or "+
		"later, and put it on PATH or name it in PROOFLINE_GUARD", ErrConfig, f.command[0], err)
}

// running returns the process, after replacing it if it is the one that has failed.
func (f *filter) running(failed *process) (_ *process, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.isClosed {
		return nil, ErrClosed
	}
	if f.process == nil || f.process == failed {
		f.process, err = startProcess(f.command)
	}
	return f.process, err
}

func startProcess(command []string) (*process, error) {
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stderr = os.Stderr
	input, inputErr := cmd.StdinPipe()
	output, outputErr := cmd.StdoutPipe()
	if err := errors.Join(inputErr, outputErr); err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}

	p := &process{Cmd: cmd, input: input, output: bufio.NewReader(output), lastRead: make(chan struct{})}
	close(p.lastRead)
	p.stop = sync.OnceFunc(func() {
		// Either fails only because the process has ended, as it should.
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	return p, nil
}

func (p *process) exchange(frame []byte) (response []byte, err error) {
	watchdog := time.AfterFunc(frozenTimeout, p.stop)
	defer watchdog.Stop()

	p.mu.Lock()
	previous, own := p.lastRead, make(chan struct{})
	p.lastRead = own
	_, err = p.input.Write(frame)
	p.mu.Unlock()

	<-previous
	defer close(own)
	if err == nil && !p.hasFailed {
		response, err = p.read()
	}

	// After one failure, what is left in the pipe may be the response to another request.
	if p.hasFailed = p.hasFailed || err != nil; p.hasFailed {
		p.stop()
		return nil, cmp.Or(err, io.EOF)
	}
	return response, nil
}

func (p *process) read() ([]byte, error) {
	var length uint32
	if err := binary.Read(p.output, binary.BigEndian, &length); err != nil {
		return nil, err
	}
	response := make([]byte, length)
	_, err := io.ReadFull(p.output, response)
	return response, err
}
