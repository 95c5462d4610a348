"""model.py NAME FILE [LAYERS]: downloads a SmolLM2 model, and writes it in llama.cpp's format.
llama.cpp's own converter needs PyTorch, and is not in its package.
LAYERS keeps only the first layers. Such a model writes nonsense, but it reads a prompt much faster."""

import json
import pathlib
import sys

import gguf
import huggingface_hub
import huggingface_hub.constants
import numpy


def tensors(path):
    """Yields (name, values) from a safetensors file with bfloat16."""
    data = numpy.memmap(path, mode="r")
    start = 8 + int.from_bytes(data[:8], "little")
    for name, entry in json.loads(bytes(data[8:start])).items():
        if name != "__metadata__":
            halves = data[start:][slice(*entry["data_offsets"])].view("<u2")
            yield name, (numpy.array(halves, "<u4") << 16).view("<f4").reshape(entry["shape"])


def add_vocabulary(out, folder):
    tokenizer = json.loads((folder / "tokenizer.json").read_bytes())
    ids, special = tokenizer["model"]["vocab"], {t["id"] for t in tokenizer["added_tokens"]}
    out.add_tokenizer_model("gpt2")
    out.add_tokenizer_pre("smollm")
    out.add_token_list(sorted(ids, key=ids.get))
    out.add_token_types([gguf.TokenType.CONTROL if i in special else gguf.TokenType.NORMAL for i in range(len(ids))])
    gguf.SpecialVocab(folder, load_merges=True).add_to_gguf(out)


def add_network(out, folder, layers):
    config = json.loads((folder / "config.json").read_bytes())
    layers = layers or config["num_hidden_layers"]
    heads = {"q_proj": config["num_attention_heads"], "k_proj": config["num_key_value_heads"]}
    out.add_block_count(layers)
    out.add_context_length(config["max_position_embeddings"])
    out.add_embedding_length(config["hidden_size"])
    out.add_feed_forward_length(config["intermediate_size"])
    out.add_head_count(heads["q_proj"])
    out.add_head_count_kv(heads["k_proj"])
    out.add_rope_freq_base(config["rope_theta"])
    out.add_layer_norm_rms_eps(config["rms_norm_eps"])
    names = gguf.get_tensor_name_map(gguf.MODEL_ARCH.LLAMA, layers)
    for name, values in tensors(folder / "model.safetensors"):
        if name.startswith("model.layers.") and int(name.split(".")[2]) >= layers:
            continue
        if count := heads.get(name.split(".")[-2]):  # llama.cpp interleaves the two halves of each head
            values = values.reshape(count, 2, -1, values.shape[1]).swapaxes(1, 2).reshape(values.shape)
        kind = gguf.GGMLQuantizationType["Q8_0" if values.ndim == 2 else "F32"]
        out.add_tensor(names.get_name(name, [".weight"]), gguf.quantize(values, kind), raw_dtype=kind)


def main(name, path, layers=0):
    # Mirrors of the hub advise an HF_HUB_ETAG_TIMEOUT of years, for which its HTTP client raises an OverflowError.
    huggingface_hub.constants.HF_HUB_ETAG_TIMEOUT = min(huggingface_hub.constants.HF_HUB_ETAG_TIMEOUT, 3600)
    folder = pathlib.Path(
        huggingface_hub.snapshot_download(name, allow_patterns=["config.json", "tokenizer*.json", "model.safetensors"])
    )
    out = gguf.GGUFWriter(path, "llama")
    add_vocabulary(out, folder)
    add_network(out, folder, int(layers))
    out.write_header_to_file()
    out.write_kv_data_to_file()
    out.write_tensors_to_file()
    out.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
