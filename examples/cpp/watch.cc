// Prints the current value of a key and then every change to the key.
#include <chrono>
#include <cstdint>
#include <iostream>
#include <string>
#include <thread>

#include "client.h"
#include "etcd/kv.grpc.pb.h"
#include "etcd/watch.grpc.pb.h"

namespace {

// Prints the events after `revision` until the stream ends. Advances `revision` with each event.
grpc::Status PrintEvents(etcdserverpb::Watch::Stub& watch, const std::string& key,
                         int64_t& revision) {
  grpc::ClientContext context;
  const auto stream = watch.Watch(&context);
  etcdserverpb::WatchRequest request;
  request.mutable_create_request()->set_key(key);
  request.mutable_create_request()->set_start_revision(revision + 1);
  if (!stream->Write(request)) return stream->Finish();

  for (etcdserverpb::WatchResponse response; stream->Read(&response);) {
    if (response.compact_revision() != 0)
      Fail("the revision has been compacted; read the key again");
    if (response.canceled()) Fail("watch canceled: " + response.cancel_reason());
    for (const mvccpb::Event& event : response.events()) {
      revision = event.kv().mod_revision();
      std::cout << "revision " << revision << ": " << mvccpb::Event::EventType_Name(event.type())
                << " " << event.kv().value() << std::endl;
    }
  }
  return stream->Finish();
}

}  // namespace

int main(int argc, char** argv) {
  if (argc != 2) Fail("usage: watch KEY");
  const auto channel = Connect();

  etcdserverpb::RangeRequest range;
  range.set_key(argv[1]);
  etcdserverpb::RangeResponse read;
  Check(etcdserverpb::KV::NewStub(channel)->Range(NewContext().get(), range, &read));
  for (const auto& pair : read.kvs()) std::cout << pair.key() << " = " << pair.value() << std::endl;

  // Continuing from the revision of the read leaves no gap between the read and the watch.
  int64_t revision = read.header().revision();
  const auto watch = etcdserverpb::Watch::NewStub(channel);
  while (true) {
    const grpc::Status status = PrintEvents(*watch, argv[1], revision);
    if (status.error_code() != grpc::UNAVAILABLE) Check(status);
    std::this_thread::sleep_for(std::chrono::seconds(1));
  }
}
