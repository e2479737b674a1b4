# SPDX-License-Identifier: Apache-2.0
"""Starts the ranks of a job without a launcher."""


def slurm_variables(rank, size, directory):
    return {"SLURM_JOB_ID": "7", "SLURM_STEP_ID": "0", "SLURM_PROCID": str(rank), "SLURM_STEP_NUM_TASKS": str(size),
            "WEFT_JOB_DIR": str(directory)}


def start_step(hosts, *command, env=None):
    """Starts one rank on each of hosts, as srun --mpi=none does."""
    return [host.start(*command, env={**slurm_variables(rank, len(hosts), host.directory), **(env or {})})
            for rank, host in enumerate(hosts)]


def outputs(ranks):
    for rank in ranks:
        rank.wait()
    return [rank.stdout for rank in ranks]
