/* SPDX-License-Identifier: Apache-2.0 */
void reset(struct topic_stream *stream)
{
	stream->ack.frames = 0;
}
