#include "tests/sim/node/snapshot_sender.h"

#include <utility>

#include "tests/sim/world/world.h"

namespace synod::sim {

SnapshotSender::SnapshotSender(Process& process, const Clock* clock, storage::Env* env,
                               group::SnapshotStore::CheckpointFn checkpoint, Options options,
                               Random random, SendFn send)
    : process_(process),
      options_(std::move(options)),
      random_(random),
      send_(std::move(send)),
      store_(options_.store, env, std::move(checkpoint), clock) {}

void SnapshotSender::Serve(const SnapshotRequest& request) {
  auto source = store_.Open(request.min_slot, request.start_position.snapshot_id);
  if (!source.ok()) {
    send_({request.stream, SnapshotEnd{source.status()}});
    return;
  }
  auto stream =
      std::make_shared<Stream>(Stream{request.stream, *std::move(source), request.start_position});
  if (send_({stream->id, SnapshotBegin{stream->source->descriptor()}})) ScheduleNextPiece(stream);
}

void SnapshotSender::ScheduleNextPiece(std::shared_ptr<Stream> stream) {
  process_.After(DrawDuration(random_, options_.mean_chunk_interval),
                 [this, stream = std::move(stream)] { SendNext(stream); });
}

void SnapshotSender::SendNext(const std::shared_ptr<Stream>& stream) {
  group::SnapshotPosition& position = stream->position;
  const group::SnapshotSource& source = *stream->source;
  while (position.file < source.file_count() &&
         position.offset >= source.FileBytes(position.file)) {
    ++position.file;
    position.offset = 0;
  }
  if (position.file == source.file_count()) {
    send_({stream->id, SnapshotEnd{absl::OkStatus()}});
    return;
  }
  auto data = source.Read(position.file, position.offset);
  if (!data.ok()) {
    send_({stream->id, SnapshotEnd{data.status()}});
    return;
  }
  SnapshotChunk chunk{position.file, position.offset, *std::move(data)};
  position.offset += chunk.data.size();
  if (send_({stream->id, std::move(chunk)})) ScheduleNextPiece(stream);
}

}  // namespace synod::sim
