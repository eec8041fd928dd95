package main

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"slices"
	"time"

	. "clients/script"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// ask makes one call. The messages of a stream are merged: where one ends is the server's choice.
func ask(server *grpc.ClientConn, token string, m method, request proto.Message) (proto.Message, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	if token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "token", token)
	}
	stream := Must(server.NewStream(ctx, anyStream, m.path()))
	if request, watches := request.(*pb.WatchRequest); watches {
		return watch(stream, request)
	}
	stream.SendMsg(request)
	stream.CloseSend()
	whole, part := newMessage(m.Output()), newMessage(m.Output())
	for {
		if err := stream.RecvMsg(part); err == io.EOF {
			return whole, nil
		} else if err != nil {
			return nil, err
		}
		proto.Merge(whole, part)
		if m.name() == "Observe" { // which never ends
			return whole, nil
		}
	}
}

// watch returns what a watcher hears until it is cancelled or has caught up.
func watch(stream grpc.ClientStream, request *pb.WatchRequest) (proto.Message, error) {
	create := cmp.Or(request.GetCreateRequest(),
		&pb.WatchCreateRequest{Key: []byte("a"), WatchId: request.GetCancelRequest().GetWatchId()})
	stream.SendMsg(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
	whole, part := &pb.WatchResponse{}, &pb.WatchResponse{}
	if err := stream.RecvMsg(whole); err != nil {
		return nil, err
	}
	if request.GetCreateRequest() == nil {
		stream.SendMsg(request)
	}
	if create.StartRevision > whole.Header.Revision {
		return whole, nil
	}
	go func() { // etcd drops the question while the watcher is behind
		progress := &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}
		for stream.SendMsg(&pb.WatchRequest{RequestUnion: progress}) == nil {
			time.Sleep(10 * time.Millisecond)
		}
	}()
	for !whole.Canceled {
		if err := stream.RecvMsg(part); err != nil {
			return nil, err
		}
		if len(part.Events) == 0 && !part.Canceled {
			whole.Header = part.Header
			break
		}
		proto.Merge(whole, part)
	}
	return whole, nil
}

// Fields that say who a server is.
var ownFields = []protoreflect.Name{"cluster_id", "member_id", "raft_term", "members", "token"}

// withoutOwn removes from a response what two clusters of etcd would not share either, and the
// deviations.
func withoutOwn(request, response proto.Message) proto.Message {
	switch r := response.(type) {
	case nil:
		return nil
	case *pb.StatusResponse:
		response = &pb.StatusResponse{Header: r.Header, IsLearner: r.IsLearner, Errors: r.Errors}
	case *pb.LeaseTimeToLiveResponse:
		if r.TTL > 0 && r.GrantedTTL-r.TTL < 3600 {
			r.TTL = r.GrantedTTL
		}
		slices.SortFunc(r.Keys, bytes.Compare)
	case *pb.LeaseLeasesResponse:
		slices.SortFunc(r.Leases, func(a, b *pb.LeaseStatus) int { return cmp.Compare(a.ID, b.ID) })
	}
	eachMessage(response, func(message proto.Message) {
		hideDeviations(request, message)
		for _, name := range ownFields {
			if field := message.ProtoReflect().Descriptor().Fields().ByName(name); field != nil {
				message.ProtoReflect().Clear(field)
			}
		}
	})
	return response
}

// eachMessage visits a message and all those inside it.
func eachMessage(outer proto.Message, visit func(proto.Message)) {
	protorange.Range(outer.ProtoReflect(), func(path protopath.Values) error {
		if message, is := path.Index(-1).Value.Interface().(protoreflect.Message); is {
			visit(message.Interface())
		}
		return nil
	})
}
